{{- if .Values.near.enabled }}
{{- if .Values.peerTLS.existingSecret }}
{{- fail "near.enabled cannot be combined with peerTLS.existingSecret: near nodes have no certificates" }}
{{- end }}
{{- $name := printf "%s-near" (include "kiln.name" .) }}
{{- $settings := dict "listen" "127.0.0.1" "peer-listen" "*:21211" "node-name" "near-$(MACHINE)" }}
{{- with get .Values.settings "max-item-size" }}{{ $_ := set $settings "max-item-size" . }}{{ end }}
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
          args: [near]
          env:
            - name: MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- include "kiln.environment" (dict "root" . "chart" $settings "user" .Values.near.settings) | nindent 12 }}
          ports:
            - {name: peer, containerPort: 21211}
            - {name: gossip, containerPort: 21211, protocol: UDP}
            - {name: http, containerPort: 31211}
          resources: {{ toJson .Values.near.resources }}
          {{- include "kiln.probes" "/readyz" | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /run/kiln}
            {{- include "kiln.secretMounts" . | nindent 12 }}
      volumes:
        - name: socket
          hostPath: {path: {{ include "kiln.nearPath" . | quote }}, type: DirectoryOrCreate}
        {{- include "kiln.secretVolumes" . | nindent 8 }}
{{- end }}
