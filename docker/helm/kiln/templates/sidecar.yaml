{{- with .Values.sidecar.containers }}
# For each named container, a strategic merge patch that adds a near node to its workload.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kiln.name" $ }}-sidecar
  labels:
    {{- include "kiln.labels" $ | nindent 4 }}
data:
  {{- range . }}
  {{ quote . }}: |
    spec:
      template:
        spec:
          {{- with $.Values.imagePullSecrets }}
          imagePullSecrets: {{ toJson . }}
          {{- end }}
          # A patch is merged into what is there, so it first deletes what an earlier one has added.
          initContainers:
            - {name: kiln-near, $patch: delete}
            {{- include "kiln.sidecar" $ | nindent 12 }}
          containers:
            - name: {{ quote . }}
              volumeMounts: [{name: kiln-socket, mountPath: /run/kiln, readOnly: true}]
          volumes:
            - {name: kiln-credentials, $patch: delete}
            {{- include "kiln.sidecarVolumes" $ | nindent 12 }}
  {{- end }}
{{- end }}
