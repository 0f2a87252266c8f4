apiVersion: v2
name: kiln
description: A distributed cache that works with memcached clients
type: application
version: 0.6.0-dev
# The preStop hook uses the sleep action, because the image has no shell.
kubeVersion: ">=1.30.0-0"
keywords: [cache, memcached]
