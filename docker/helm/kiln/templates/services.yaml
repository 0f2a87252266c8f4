{{- $name := include "kiln.name" . -}}
# The name by which nodes find each other. It lists pods that are not ready, too.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    {{- include "kiln.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: memcached, port: 11211}
    - {name: peer, port: 21211}
    - {name: gossip, port: 21211, protocol: UDP}
    - {name: http, port: 31211}
{{- if include "kiln.isBalanced" . }}
---
# One address for clients, which leads to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-client
  labels:
    app.kubernetes.io/name: {{ $name }}-client
    {{- include "kiln.labels" . | nindent 4 }}
spec:
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: memcached, port: 11211}
{{- end }}
