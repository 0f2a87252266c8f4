{{- if .Values.near.enabled }}
{{- $name := printf "%s-near" (include "kiln.name" .) }}
{{- range $option := list "port" "http-listen" "node-name" }}
{{- if hasKey $.Values.near.settings $option }}{{ fail (printf "the chart sets %s itself: remove it from near.settings" $option) }}{{ end }}
{{- end }}
{{- /* All applications on the machine share the socket, so each logs in there as it would at a cache node. */}}
{{- $own := merge (dict "node-name" "near-$(MACHINE)") (include "kiln.loginSettings" . | fromJson) }}
{{- $settings := include "kiln.nearSettings" (dict "root" . "kind" "near" "chart" $own) | fromJson }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    {{- include "kiln.labels" . | nindent 4 }}
spec:
  updateStrategy: {type: {{ .Values.near.updateStrategy }}}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        {{- include "kiln.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations: {{ include "kiln.podAnnotations" . }}
    spec:
      {{- $priority := .Values.near.priorityClassName | default .Values.priorityClassName }}
      {{- include "kiln.pod" (dict "Values" (dict "imagePullSecrets" .Values.imagePullSecrets "priorityClassName" $priority)) | nindent 6 }}
      securityContext:
        # Kubernetes creates the socket's directory for root only. The process has no capabilities.
        runAsUser: 0
        runAsGroup: {{ int64 .Values.near.group }}
        seccompProfile: {type: RuntimeDefault}
      nodeSelector: {{ toJson .Values.near.nodeSelector }}
      tolerations: {{ toJson .Values.near.tolerations }}
      containers:
        - name: kiln
          {{- include "kiln.container" . | nindent 10 }}
          args: [near, {{ quote $settings.servers }}]
          env:
            - name: MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- include "kiln.variables" (omit $settings "servers") | trim | nindent 12 }}
          ports:
            - {name: http, containerPort: 31211}
          resources: {{ toJson .Values.near.resources }}
          {{- include "kiln.probes" "/readyz" | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /run/kiln}
            {{- if include "kiln.nearSecret" (dict "root" . "kind" "near") }}
            - {name: credentials, mountPath: /run/secrets/kiln, readOnly: true}
            {{- end }}
            {{- include "kiln.usersMount" . | nindent 12 }}
      volumes:
        - name: socket
          hostPath: {path: {{ include "kiln.nearPath" . | quote }}, type: DirectoryOrCreate}
        {{- with include "kiln.nearSecret" (dict "root" . "kind" "near") }}
        - name: credentials
          secret: {secretName: {{ quote . }}, defaultMode: 256}
        {{- end }}
        {{- include "kiln.usersVolume" . | nindent 8 }}
{{- end }}
