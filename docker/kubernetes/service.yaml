# DNS names that the nodes use to find each other, published even before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: kiln
  labels: {app.kubernetes.io/name: kiln}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: kiln}
  ports:
    - {name: memcached, port: 11211}
    - {name: peer, port: 21211}
    - {name: gossip, port: 21211, protocol: UDP}
    - {name: http, port: 31211}
---
# The service for clients, which routes to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: kiln-client
  labels: {app.kubernetes.io/name: kiln-client}
spec:
  selector: {app.kubernetes.io/name: kiln}
  ports:
    - {name: memcached, port: 11211}
