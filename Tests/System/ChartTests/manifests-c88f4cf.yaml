# The plain manifests that came before the chart. An installation of them must be able to upgrade to it.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: kiln}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: kiln}
---
apiVersion: v1
kind: Service
metadata:
  name: kiln
  labels: {app.kubernetes.io/name: kiln}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: kiln}
  ports:
  - {name: memcached, port: 11211}
  - {name: peer, port: 21211}
  - {name: gossip, port: 21211, protocol: UDP}
  - {name: http, port: 31211}
---
apiVersion: v1
kind: Service
metadata:
  name: kiln-client
  labels: {app.kubernetes.io/name: kiln-client}
spec:
  selector: {app.kubernetes.io/name: kiln}
  ports:
  - {name: memcached, port: 11211}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kiln
  labels: {app.kubernetes.io/name: kiln}
spec:
  serviceName: kiln
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 120
  selector:
    matchLabels: {app.kubernetes.io/name: kiln}
  template:
    metadata:
      labels: {app.kubernetes.io/name: kiln}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 210
      securityContext:
        runAsNonRoot: true
        runAsUser: 11211
        runAsGroup: 11211
        fsGroup: 11211
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app.kubernetes.io/name: kiln}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {app.kubernetes.io/name: kiln}
      containers:
      - name: kiln
        image: kiln:latest
        imagePullPolicy: IfNotPresent
        env:
        - name: KILN_NODE_NAME
          valueFrom:
            fieldRef: {fieldPath: metadata.name}
        - {name: KILN_ADVERTISE, value: $(KILN_NODE_NAME).kiln}
        - {name: KILN_JOIN, value: 'kiln-0.kiln:21211,kiln-1.kiln:21211,kiln-2.kiln:21211'}
        - {name: KILN_BOOTSTRAP_EXPECT, value: '3'}
        - {name: KILN_DATA_DIR, value: /var/lib/kiln}
        - {name: KILN_CLUSTER_KEY_FILE, value: /run/secrets/kiln/cluster.key}
        - {name: KILN_PEER_TLS_CERT, value: /run/secrets/kiln-node/node.pem}
        - {name: KILN_PEER_TLS_CA, value: /run/secrets/kiln-node/ca.pem}
        - {name: KILN_AUTH_FILE, value: /run/secrets/kiln-users/users}
        - {name: KILN_DRAIN_TIMEOUT, value: '180'}
        - {name: KILN_MEMORY_LIMIT, value: '1024'}
        - {name: KILN_SAVE_TO, value: /var/lib/kiln/items}
        - {name: KILN_SAVE_TIMEOUT, value: '15'}
        ports:
        - {name: memcached, containerPort: 11211}
        - {name: peer, containerPort: 21211}
        - {name: gossip, containerPort: 21211, protocol: UDP}
        - {name: http, containerPort: 31211}
        resources:
          requests: {cpu: '1', memory: 1280Mi}
          limits: {memory: 1280Mi}
        readinessProbe:
          httpGet: {path: /readyz, port: http}
          periodSeconds: 2
        livenessProbe:
          httpGet: {path: /healthz, port: http}
          periodSeconds: 10
          failureThreshold: 6
        lifecycle:
          preStop:
            sleep: {seconds: 5}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
        volumeMounts:
        - {name: state, mountPath: /var/lib/kiln}
        - {name: items, mountPath: /run/kiln}
        - {name: cluster-key, mountPath: /run/secrets/kiln, readOnly: true}
        - {name: nodes, mountPath: /run/secrets/kiln-node/node.pem, subPathExpr: $(KILN_NODE_NAME).pem, readOnly: true}
        - {name: nodes, mountPath: /run/secrets/kiln-node/ca.pem, subPath: ca.pem, readOnly: true}
        - {name: users, mountPath: /run/secrets/kiln-users, readOnly: true}
      volumes:
      - name: items
        emptyDir: {medium: Memory}
      - name: cluster-key
        secret: {secretName: kiln-cluster-key, defaultMode: 288}
      - name: nodes
        secret: {secretName: kiln-nodes, defaultMode: 288}
      - name: users
        secret: {secretName: kiln-users, defaultMode: 288}
  volumeClaimTemplates:
  - metadata: {name: state}
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 1Gi}
