{{/* The name of the StatefulSet, and the start of all other names. */}}
{{- define "kiln.name" -}}
{{- $default := ternary .Release.Name (printf "%s-kiln" .Release.Name) (contains "kiln" .Release.Name) -}}
{{- .Values.fullnameOverride | default $default | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{/* Pods are selected by app.kubernetes.io/name alone, as in the manifests before the chart: selectors cannot change. */}}
{{- define "kiln.labels" -}}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/part-of: kiln
{{- end -}}

{{/* Not empty if the release has the balanced service. Unless the values say otherwise, an installed one stays. */}}
{{- define "kiln.isBalanced" -}}
{{- if kindIs "bool" .Values.balancedService -}}
{{- if .Values.balancedService }}true{{ end -}}
{{- else if lookup "v1" "Service" .Release.Namespace (printf "%s-client" (include "kiln.name" .)) -}}
true
{{- end -}}
{{- end -}}

{{/* The address at which near nodes and Kiln's own commands find a node. */}}
{{- define "kiln.clientAddress" -}}
{{ include "kiln.name" . }}{{ if include "kiln.isBalanced" . }}-client{{ end }}.{{ .Release.Namespace }}.svc:11211
{{- end -}}

{{- define "kiln.nearPath" -}}
{{ .Values.near.hostPath | default (printf "/run/kiln/%s/%s" .Release.Namespace (include "kiln.name" .)) }}
{{- end -}}

{{/* The Secret with the generated login; empty if there is none. Unless the values say otherwise, an installed release keeps what it has. */}}
{{- define "kiln.loginSecret" -}}
{{- $name := printf "%s-login" (include "kiln.name" .) -}}
{{- if or .Values.auth.users .Values.auth.existingSecret -}}
{{- else if kindIs "bool" .Values.auth.generate -}}
{{- if .Values.auth.generate }}{{ $name }}{{ end -}}
{{- else if lookup "v1" "Secret" .Release.Namespace $name -}}
{{ $name }}
{{- else if not (or .Values.tls.requireClientCertificates (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kiln.name" .))) -}}
{{ $name }}
{{- end -}}
{{- end -}}

{{/* The Secret with a near node's credentials. Takes the root context and the kind (near or sidecar). */}}
{{- define "kiln.nearSecret" -}}
{{- (get .root.Values .kind).existingSecret | default (include "kiln.loginSecret" .root) -}}
{{- end -}}

{{/* The Secret with the accounts; empty if clients do not log in. */}}
{{- define "kiln.usersSecret" -}}
{{- if and .Values.auth.users .Values.auth.existingSecret -}}
{{- fail "set either auth.users or auth.existingSecret, not both" -}}
{{- else if .Values.auth.users -}}
{{ include "kiln.name" . }}-users
{{- else -}}
{{ .Values.auth.existingSecret | default (include "kiln.loginSecret" .) }}
{{- end -}}
{{- end -}}

{{/* The MiB for items. The rest of the container's limit is for the process and its connections. */}}
{{- define "kiln.itemMemory" -}}
{{- $limit := include "kiln.text" .Values.resources.limits.memory -}}
{{- $number := regexFind "^[0-9.]+" $limit -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $mebibytes := divf (mulf $number (get $units (trimPrefix $number $limit))) 1048576 | int64 -}}
{{- if lt $mebibytes 128 -}}
{{- fail (printf "resources.limits.memory is %s, but a node needs at least 128Mi" $limit) -}}
{{- end -}}
{{- sub $mebibytes (max 64 (div $mebibytes 5)) -}}
{{- end -}}

{{/* The MiB of the flash file. The rest of its volume is for the file system, which takes more of a small one. */}}
{{- define "kiln.flashFileSize" -}}
{{- $number := regexFind "^[0-9]+" .Values.flash.size -}}
{{- $unit := get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (trimPrefix $number .Values.flash.size) -}}
{{- $volume := mul $number $unit -}}
{{- min (div (mul $volume 9) 10) (max (div $volume 2) (sub $volume 768)) -}}
{{- end -}}

{{/* A value as text. Helm reads numbers as floats, and would print a large one as 2e+06. */}}
{{- define "kiln.text" -}}
{{- if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ . }}{{ end -}}
{{- end -}}

{{/* Takes settings, and returns them as environment variables. */}}
{{- define "kiln.variables" -}}
{{- range $name, $value := . }}
- {name: KILN_{{ $name | upper | replace "-" "_" }}, value: {{ include "kiln.text" $value | quote }}}
{{- end }}
{{- end -}}

{{/* The setting that makes clients log in, or lets a node listen without logins; as JSON. */}}
{{- define "kiln.loginSettings" -}}
{{- include "kiln.usersSecret" . | empty | ternary (dict "insecure" true) (dict "auth-file" "/run/secrets/kiln-users/users") | toJson -}}
{{- end -}}

{{/* The settings of a near node, as JSON. Takes the root context, the kind (near or sidecar), and the chart's settings for it. */}}
{{- define "kiln.nearSettings" -}}
{{- $values := .root.Values -}}
{{- $user := get $values .kind -}}
{{- $account := $user.account | default (include "kiln.loginSecret" .root | empty | ternary "" "app") -}}
{{- if and (include "kiln.usersSecret" .root) (not $account) -}}
{{- fail (printf "with logins, a near node needs %s.account, and its password in %s.existingSecret" .kind .kind) -}}
{{- end -}}
{{- if and (or $user.account $values.tls.existingSecret) (not $user.existingSecret) -}}
{{- fail (printf "with logins or TLS, a near node needs %s.existingSecret" .kind) -}}
{{- end -}}
{{- /* The empty value cancels the image's KILN_LISTEN. */ -}}
{{- $settings := merge (dict "listen" "") .chart -}}
{{- with get $values.settings "max-item-size" }}{{ $_ := set $settings "max-item-size" . }}{{ end -}}
{{- with $account -}}
{{- $settings = merge $settings (dict "account" . "password-file" "/run/secrets/kiln/password") -}}
{{- end -}}
{{- if $values.tls.existingSecret }}{{ $_ := set $settings "ca-file" "/run/secrets/kiln/ca.crt" }}{{ end -}}
{{- if $values.tls.requireClientCertificates }}{{ $_ := set $settings "client-cert" "/run/secrets/kiln/client.pem" }}{{ end -}}
{{- range $name, $value := $user.settings }}{{ $_ := set $settings $name $value }}{{ end -}}
{{- $_ := set $settings "servers" (get $settings "servers" | default (include "kiln.clientAddress" .root)) -}}
{{- toJson $settings -}}
{{- end -}}

{{/* The environment of a cache node. Takes the root context, the chart's settings, and the user's. */}}
{{- define "kiln.environment" -}}
{{- /* A pod cannot tell a scale-down from a restart, so only Kubernetes knows which pods should run. */ -}}
{{- $settings := dict "cluster-key-file" "/run/secrets/kiln/cluster.key" "ignore-stopped-nodes" true -}}
{{- range $more := list (include "kiln.loginSettings" .root | fromJson) .chart .user -}}
{{- range $name, $value := $more }}{{ $_ := set $settings $name $value }}{{ end -}}
{{- end -}}
{{- range $name := list "port" "peer-listen" "http-listen" "node-name" "advertise" "join" "bootstrap-expect" "drain-timeout" -}}
{{- if hasKey $.user $name }}{{ fail (printf "the chart sets %s itself: remove it from settings" $name) }}{{ end -}}
{{- end -}}
- name: KILN_JOIN
  valueFrom: {configMapKeyRef: {name: {{ include "kiln.name" .root }}, key: join}}
# An address, unlike a DNS name, is never out of date in another pod's cache.
- name: KILN_ADVERTISE
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
{{- if and .root.Values.zones.podLabel (not (hasKey $settings "zone")) }}
- name: KILN_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ .root.Values.zones.podLabel }}']"}}
{{- end }}
{{- include "kiln.variables" $settings }}
{{- end -}}

{{/* The part of a pod's specification that all pods share. */}}
{{- define "kiln.pod" -}}
# Otherwise a service called kiln would set variables such as KILN_PORT.
enableServiceLinks: false
automountServiceAccountToken: false
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{- define "kiln.container" -}}
image: {{ quote .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* The user's annotations, and one that restarts the pods when auth.users changes. */}}
{{- define "kiln.podAnnotations" -}}
{{- $annotations := deepCopy .Values.podAnnotations -}}
{{- with .Values.auth.users }}{{ $_ := set $annotations "checksum/users" (toJson . | sha256sum) }}{{ end -}}
{{- toJson $annotations -}}
{{- end -}}

{{/* The user, groups and other security settings of a pod that needs no root. */}}
{{- define "kiln.podSecurityContext" -}}
{{- $identity := deepCopy (.Values.podSecurityContext | default (dict "runAsUser" 11211 "runAsGroup" 11211 "fsGroup" 11211)) -}}
{{- /* With another policy, each mount would make the node's private files readable by the group. */ -}}
{{- $rest := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- range $name, $value := $identity }}{{ $_ := set $rest $name $value }}{{ end -}}
{{- toJson $rest -}}
{{- end -}}

{{/* The size of a pod's volume. Kubernetes refuses to change it, so an installed size stays. */}}
{{- define "kiln.volumeSize" -}}
{{- if .Values.persistence.size -}}
{{- .Values.persistence.size -}}
{{- else -}}
{{- $claims := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kiln.name" .) | dig "spec" "volumeClaimTemplates" list -}}
{{- $items := get .Values.settings "memory-limit" | default (include "kiln.itemMemory" .) | int64 -}}
{{- if $claims -}}
{{- (first $claims).spec.resources.requests.storage -}}
{{- else if .Values.persistence.saveItems -}}
{{- /* The items, a quarter more for the log and the file system, rounded up. */ -}}
{{- div (add $items (div $items 4) 1023) 1024 | max 1 }}Gi
{{- else -}}
1Gi
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes the path of the readiness probe. */}}
{{- define "kiln.probes" -}}
readinessProbe:
  httpGet: {path: {{ quote . }}, port: http}
  periodSeconds: 2
livenessProbe:
  httpGet: {path: /healthz, port: http}
  periodSeconds: 10
  failureThreshold: 6
{{- end -}}

{{- define "kiln.usersMount" -}}
{{- if include "kiln.usersSecret" . -}}
- {name: users, mountPath: /run/secrets/kiln-users, readOnly: true}
{{- end }}
{{- end -}}

{{/* Only root may read a Secret's files (mode 0400). Kubernetes adds the pod's fsGroup, if it has one. */}}
{{- define "kiln.usersVolume" -}}
{{- with include "kiln.usersSecret" . -}}
- name: users
  secret: {secretName: {{ quote . }}, defaultMode: 256}
{{- end }}
{{- end -}}
