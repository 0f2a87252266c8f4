{{- $name := include "kiln.name" . -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels:
    app.kubernetes.io/name: {{ $name }}-test
    {{- include "kiln.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "kiln.pod" . | nindent 2 }}
  # Retry, because a network plugin can take seconds to admit a new pod.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 120
  securityContext: {{ include "kiln.podSecurityContext" . }}
  nodeSelector: {{ toJson .Values.nodeSelector }}
  tolerations: {{ toJson .Values.tolerations }}
  {{- $login := include "kiln.loginSecret" . }}
  {{- if or (ne (include "kiln.usersSecret" .) $login) .Values.tls.existingSecret }}
  # The test has no password and no certificate, so it can only check a node's health.
  containers:
    - name: health
      {{- include "kiln.container" . | nindent 6 }}
      args: [health, --http, "{{ $name }}.{{ .Release.Namespace }}.svc:31211"]
  {{- else }}
  {{- $options := list "--server" (include "kiln.clientAddress" .) }}
  {{- $mounts := list }}
  {{- if $login }}
  {{- $options = concat $options (list "--user" "app" "--password-file" "/run/secrets/kiln/password") }}
  {{- $mounts = list (dict "name" "login" "mountPath" "/run/secrets/kiln" "readOnly" true) }}
  volumes:
    - name: login
      secret: {secretName: {{ quote $login }}, defaultMode: 256}
  {{- end }}
  initContainers:
    - name: set
      {{- include "kiln.container" . | nindent 6 }}
      args: {{ concat (list "set" "kiln:test" "hello") $options | toJson }}
      volumeMounts: {{ toJson $mounts }}
  containers:
    - name: get
      {{- include "kiln.container" . | nindent 6 }}
      args: {{ concat (list "get" "kiln:test") $options | toJson }}
      volumeMounts: {{ toJson $mounts }}
  {{- end }}
