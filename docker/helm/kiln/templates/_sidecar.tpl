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
{{- if and (include "kiln.usersSecret" .) (not $sidecar.account) -}}
{{- fail "with logins, a sidecar needs sidecar.account" -}}
{{- end -}}
{{- if and (or $sidecar.account .Values.tls.existingSecret) (not $sidecar.existingSecret) -}}
{{- fail "with logins or TLS, a sidecar needs sidecar.existingSecret" -}}
{{- end -}}
{{- /* The empty value cancels the image's KILN_LISTEN. Only containers that mount the volume reach the socket. */ -}}
{{- $settings := dict "listen" "" "http-listen" "127.0.0.1:31211" "unix-mask" "777" -}}
{{- with get .Values.settings "max-item-size" }}{{ $_ := set $settings "max-item-size" . }}{{ end -}}
{{- with $sidecar.account -}}
{{- $settings = merge $settings (dict "account" . "password-file" "/run/secrets/kiln/password") -}}
{{- end -}}
{{- if .Values.tls.existingSecret }}{{ $_ := set $settings "ca-file" "/run/secrets/kiln/ca.crt" }}{{ end -}}
{{- if .Values.tls.requireClientCertificates }}{{ $_ := set $settings "client-cert" "/run/secrets/kiln/client.pem" }}{{ end -}}
{{- range $name, $value := $sidecar.settings }}{{ $_ := set $settings $name $value }}{{ end -}}
{{- $health := list "/kiln" "health" "--http" (printf "127.0.0.1%s" (regexFind ":[0-9]+$" (get $settings "http-listen" | toString) | required "the sidecar's probes need a port in http-listen")) -}}
{{- $container := include "kiln.container" . | fromYaml -}}
{{- $user := pick (include "kiln.podSecurityContext" . | fromJson) "runAsNonRoot" "runAsUser" "runAsGroup" "seccompProfile" -}}
{{- $_ := merge $container.securityContext $user -}}
- name: kiln-near
  {{- toYaml $container | nindent 2 }}
  # It starts before the application, and stops after it.
  restartPolicy: Always
  args: [near, {{ get $settings "servers" | default (include "kiln.clientAddress" .) | quote }}]
  env:
    {{- range $name, $value := omit $settings "servers" }}
    - {name: KILN_{{ $name | upper | replace "-" "_" }}, value: {{ include "kiln.text" $value | quote }}}
    {{- end }}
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
    {{- if $sidecar.existingSecret }}
    - {name: kiln-credentials, mountPath: /run/secrets/kiln, readOnly: true}
    {{- end }}
{{- end -}}

{{/* The pod may have no fsGroup, so the credentials have mode 0444. Only the sidecar mounts them. */}}
{{- define "kiln.sidecarVolumes" -}}
- name: kiln-socket
  emptyDir: {}
{{- with .Values.sidecar.existingSecret }}
- name: kiln-credentials
  secret: {secretName: {{ quote . }}, defaultMode: 292}
{{- end }}
{{- end -}}
