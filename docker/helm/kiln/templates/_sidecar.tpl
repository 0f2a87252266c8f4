{{/*
A near node for an application's pod. A chart that depends on this one includes both templates in its pod,
and mounts the volume kiln-socket at /run/kiln:

  initContainers:
    {{- include "kiln.sidecar" .Subcharts.kiln | nindent 8 }}
  volumes:
    {{- include "kiln.sidecarVolumes" .Subcharts.kiln | nindent 8 }}
*/}}
{{- define "kiln.sidecar" -}}
{{- $sidecar := .Values.sidecar -}}
{{- /* Only containers that mount the volume reach the socket. */ -}}
{{- $own := dict "http-listen" "127.0.0.1:31211" "unix-mask" "777" -}}
{{- $settings := include "kiln.nearSettings" (dict "root" . "kind" "sidecar" "chart" $own) | fromJson -}}
{{- $health := list "/kiln" "health" "--http" (printf "127.0.0.1%s" (regexFind ":[0-9]+$" (get $settings "http-listen" | toString) | required "the sidecar's probes need a port in http-listen")) -}}
{{- $container := include "kiln.container" . | fromYaml -}}
{{- $user := pick (include "kiln.podSecurityContext" . | fromJson) "runAsNonRoot" "runAsUser" "runAsGroup" "seccompProfile" -}}
{{- $_ := merge $container.securityContext $user -}}
- name: kiln-near
  {{- toYaml $container | nindent 2 }}
  # It starts before the application, and stops after it.
  restartPolicy: Always
  args: [near, {{ quote $settings.servers }}]
  env:
    {{- include "kiln.variables" (omit $settings "servers") | trim | nindent 4 }}
  resources: {{ toJson $sidecar.resources }}
  # There is no readiness probe, because an outage of the cache would take the application out of its service.
  {{- if $sidecar.waitForCluster }}
  startupProbe:
    exec: {command: {{ append $health "--ready" | toJson }}}
    periodSeconds: 1
    timeoutSeconds: 5
    failureThreshold: 300
  {{- end }}
  livenessProbe:
    exec: {command: {{ toJson $health }}}
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  volumeMounts:
    - {name: kiln-socket, mountPath: /run/kiln}
    {{- if include "kiln.nearSecret" (dict "root" . "kind" "sidecar") }}
    - {name: kiln-credentials, mountPath: /run/secrets/kiln, readOnly: true}
    {{- end }}
{{- end -}}

{{/* The pod may have no fsGroup, so the credentials have mode 0444. Only the sidecar mounts them. */}}
{{- define "kiln.sidecarVolumes" -}}
- name: kiln-socket
  emptyDir: {}
{{- with include "kiln.nearSecret" (dict "root" . "kind" "sidecar") }}
- name: kiln-credentials
  secret: {secretName: {{ quote . }}, defaultMode: 292}
{{- end }}
{{- end -}}
