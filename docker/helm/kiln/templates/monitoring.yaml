{{- $name := include "kiln.name" . }}
{{- if .Values.metrics.serviceMonitor }}
{{- if and (include "kiln.usersSecret" .) (not .Values.metrics.loginSecret) }}
{{- fail "with logins, metrics.serviceMonitor needs metrics.loginSecret" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "kiln.labels" . | nindent 4 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.metrics.interval }}
      {{- with .Values.metrics.loginSecret }}
      basicAuth:
        username: {name: {{ quote . }}, key: user}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
{{- end }}
{{- if .Values.metrics.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "kiln.labels" . | nindent 4 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "files/kiln.rules.yml" | replace `job="kiln"` (printf "job=%q" $name) | nindent 2 }}
{{- end }}
