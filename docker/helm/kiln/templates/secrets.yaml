{{- if not .Values.clusterKey.existingSecret }}
{{- $name := printf "%s-cluster-key" (include "kiln.name" .) }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "kiln.labels" . | nindent 4 }}
data:
  # Generated once: pods with different keys cannot talk to each other.
  cluster.key: {{ dig "data" "cluster.key" (randBytes 32 | b64enc) $installed | quote }}
{{- end }}
{{- with .Values.auth.users }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "kiln.usersSecret" $ }}
  labels:
    {{- include "kiln.labels" $ | nindent 4 }}
data:
  users: {{ printf "%s\n" (join "\n" .) | b64enc | quote }}
{{- end }}
