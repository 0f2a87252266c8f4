{{- $name := include "kiln.name" . -}}
{{- $settings := dict "data-dir" "/var/lib/kiln" "memory-limit" (include "kiln.itemMemory" .) "drain-timeout" .Values.drainSeconds -}}
{{- $saveSeconds := 0 -}}
{{- if and .Values.persistence.enabled .Values.persistence.saveItems -}}
{{- $saveSeconds = get .Values.settings "save-timeout" | default 15 -}}
{{- $settings = merge $settings (dict "save-to" "/var/lib/kiln/items" "save-timeout" $saveSeconds) -}}
{{- end -}}
{{- with .Values.backup }}{{ $_ := set $settings "backup" (join " " .) }}{{ end -}}
{{- if .Values.memoryFile -}}
{{- $_ := set $settings "memory-file" "/run/kiln/items" -}}
{{- end -}}
{{- if .Values.flash.size -}}
{{- $_ := set $settings "flash" (printf "/var/cache/kiln/flash:%sm" (include "kiln.flashFileSize" .)) -}}
{{- end -}}
{{- if .Values.tls.existingSecret -}}
{{- $settings = merge $settings (dict "tls-cert" "/run/secrets/kiln-tls/tls.crt" "tls-key" "/run/secrets/kiln-tls/tls.key") -}}
{{- if .Values.tls.requireClientCertificates }}{{ $_ := set $settings "tls-ca" "/run/secrets/kiln-tls/ca.crt" }}{{ end -}}
{{- else if .Values.tls.requireClientCertificates -}}
{{- fail "tls.requireClientCertificates needs tls.existingSecret" -}}
{{- end -}}
{{- if .Values.peerTLS.existingSecret -}}
{{- $settings = merge $settings (dict "peer-tls-cert" "/run/secrets/kiln-node/node.pem" "peer-tls-ca" "/run/secrets/kiln-node/ca.pem") -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    {{- include "kiln.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # The pods must start together to form the cluster.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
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
      {{- include "kiln.pod" . | nindent 6 }}
      # The preStop hook, 5 s for owed deletes, the drain, 5 s for clients, loading and saving items, and 5 s to spare.
      terminationGracePeriodSeconds: {{ add 5 5 .Values.drainSeconds 5 (mul 2 $saveSeconds) 5 }}
      securityContext: {{ include "kiln.podSecurityContext" . }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity:
        podAntiAffinity:
          {{- $selector := dict "matchLabels" (dict "app.kubernetes.io/name" $name) }}
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
          {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ eq .Values.zones.spread "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector: {{ toJson $selector }}
      containers:
        - name: kiln
          {{- include "kiln.container" . | nindent 10 }}
          env:
            - name: KILN_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: KILN_BOOTSTRAP_EXPECT
              valueFrom: {configMapKeyRef: {name: {{ $name }}, key: bootstrap-expect}}
            {{- include "kiln.environment" (dict "root" . "chart" $settings "user" .Values.settings) | nindent 12 }}
          ports:
            - {name: memcached, containerPort: 11211}
            - {name: peer, containerPort: 21211}
            - {name: gossip, containerPort: 21211, protocol: UDP}
            - {name: http, containerPort: 31211}
          resources: {{ toJson .Values.resources }}
          # A rollout must not stop the next pod before this one has its items back. Kubernetes before 1.34 can
          # ignore minReadySeconds for parallel pods.
          {{- include "kiln.probes" (printf "/readyz?wait_for_share=%d" (int64 .Values.drainSeconds)) | nindent 10 }}
          lifecycle:
            # The service stops sending new connections in this time. SIGTERM then starts the drain.
            preStop:
              sleep: {seconds: 5}
          volumeMounts:
            - {name: state, mountPath: /var/lib/kiln}
            - {name: cluster-key, mountPath: /run/secrets/kiln, readOnly: true}
            {{- include "kiln.usersMount" . | nindent 12 }}
            {{- if .Values.memoryFile }}
            - {name: items, mountPath: /run/kiln}
            {{- end }}
            {{- if .Values.flash.size }}
            - {name: flash, mountPath: /var/cache/kiln}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /run/secrets/kiln-tls, readOnly: true}
            {{- end }}
            {{- if .Values.peerTLS.existingSecret }}
            # Each pod sees only its own private key.
            - {name: nodes, mountPath: /run/secrets/kiln-node/node.pem, subPathExpr: $(KILN_NODE_NAME).pem, readOnly: true}
            - {name: nodes, mountPath: /run/secrets/kiln-node/ca.pem, subPath: ca.pem, readOnly: true}
            {{- end }}
      volumes:
        - name: cluster-key
          secret:
            secretName: {{ .Values.clusterKey.existingSecret | default (printf "%s-cluster-key" $name) | quote }}
            defaultMode: 256
        {{- include "kiln.usersVolume" . | nindent 8 }}
        {{- if .Values.memoryFile }}
        - name: items
          emptyDir: {medium: Memory}
        {{- end }}
        {{- if .Values.flash.size }}
        # Unlike a claim template, this can be added or resized by an upgrade, and ties no pod to a machine's disk.
        - name: flash
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                {{- with .Values.flash.storageClass }}
                storageClassName: {{ quote . }}
                {{- end }}
                resources:
                  requests: {storage: {{ .Values.flash.size }}}
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 256}
        {{- end }}
        {{- with .Values.peerTLS.existingSecret }}
        - name: nodes
          secret: {secretName: {{ quote . }}, defaultMode: 256}
        {{- end }}
  {{- if not .Values.persistence.enabled }}
        - name: state
          emptyDir: {}
  {{- else }}
  # A later installation would serve the saved items, which have missed all writes since.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ include "kiln.volumeSize" . }}}
  {{- end }}
---
# The settings that depend on replicas. In the pod's template, a change of them would restart every pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "kiln.labels" . | nindent 4 }}
data:
  # A node refuses to start with more than 64.
  bootstrap-expect: {{ min 64 .Values.replicas | quote }}
  join: "{{ range $at := until (int (min 3 .Values.replicas)) }}{{ if $at }},{{ end }}{{ $name }}-{{ $at }}.{{ $name }}:21211{{ end }}"
---
# Evict one pod at a time, because the others need a majority.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "kiln.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector: {{ toJson $selector }}
