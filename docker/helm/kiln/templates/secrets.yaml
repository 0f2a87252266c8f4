{{- $name := printf "%s-cluster-key" (include "kiln.name" .) }}
{{- $existing := .Values.clusterKey.existingSecret }}
{{- $installed := dict }}
{{- if has $existing (list "" nil $name) }}{{ $installed = lookup "v1" "Secret" .Release.Namespace $name }}{{ end }}
{{- /* Helm deletes an object that leaves the release, so the generated key stays in it when it is named as existing. */}}
{{- $isOwn := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $installed) .Release.Name }}
{{- if or (not $existing) $isOwn }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "kiln.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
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
{{- with include "kiln.loginSecret" . }}
{{- $password := lookup "v1" "Secret" $.Release.Namespace . | dig "data" "password" (randAlphaNum 32 | b64enc) | b64dec }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  labels:
    {{- include "kiln.labels" $ | nindent 4 }}
data:
  # Generated once. The first two entries are for clients, and the third for the nodes.
  user: {{ b64enc "app" | quote }}
  password: {{ b64enc $password | quote }}
  users: {{ printf "app:%s\n" $password | b64enc | quote }}
{{- end }}
