{{- if .Values.networkPolicy.enabled }}
{{- $name := include "kiln.name" . }}
{{- $nodes := dict "key" "app.kubernetes.io/name" "operator" "In" "values" (list $name (printf "%s-near" $name)) }}
{{- $test := dict "podSelector" (dict "matchLabels" (dict "app.kubernetes.io/name" (printf "%s-test" $name))) }}
{{- $near := dict "podSelector" (dict "matchLabels" (dict "app.kubernetes.io/name" (printf "%s-near" $name))) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "kiln.labels" . | nindent 4 }}
spec:
  podSelector:
    matchExpressions: [{{ toJson $nodes }}]
  policyTypes: [Ingress]
  ingress:
    # The near pods of 0.5.0 are members, and need this port until the upgrade has replaced them.
    - ports: [{port: 21211, protocol: TCP}, {port: 21211, protocol: UDP}]
      from:
        - podSelector:
            matchExpressions: [{{ toJson $nodes }}]
    # Both lists include the chart's test, so neither is ever empty, which would admit everyone.
    - ports: [{port: 11211, protocol: TCP}]
      from: {{ concat .Values.networkPolicy.clients (list $test) (.Values.near.enabled | ternary (list $near) list) | toJson }}
    - ports: [{port: 31211, protocol: TCP}]
      from: {{ append .Values.networkPolicy.monitoring $test | toJson }}
{{- end }}
