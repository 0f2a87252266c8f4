# A three-node cluster. Create the shared cluster key once:
#   kubectl create secret generic kiln-cluster-key --from-literal=cluster.key="$(head -c 32 /dev/urandom | base64)"
# Clients must log in. Create the accounts file once, with one line per user (docs/security.md):
#   kiln auth hash app > users; kiln auth hash prometheus --rights stats >> users
#   kubectl create secret generic kiln-users --from-file=users
# Links between nodes are encrypted. Each pod needs one file, named after the pod, with its certificate and key (see
# "Links between nodes" in docs/security.md):
#   for node in kiln-0 kiln-1 kiln-2; do cat $node.key >> $node.pem; done
#   kubectl create secret generic kiln-nodes --from-file=ca.pem=nodes-ca.pem \
#       --from-file=kiln-0.pem --from-file=kiln-1.pem --from-file=kiln-2.pem
# If the first start fails and you fix this file, delete the pods: the rollout stalls because no pod is ready until all are.
#   kubectl delete pod -l app.kubernetes.io/name=kiln
# To add nodes after the cluster has formed, raise `replicas` and add their certificates. Leave KILN_JOIN and
# KILN_BOOTSTRAP_EXPECT unchanged.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kiln
  labels: {app.kubernetes.io/name: kiln}
spec:
  serviceName: kiln
  replicas: 3
  # The pods must start together to form the cluster.
  podManagementPolicy: Parallel
  # During a rollout, a restarted node gets its share of the items back before the next node stops.
  minReadySeconds: 120
  selector:
    matchLabels: {app.kubernetes.io/name: kiln}
  template:
    metadata:
      labels: {app.kubernetes.io/name: kiln}
    spec:
      # Otherwise a service called kiln would set variables such as KILN_PORT.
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
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: KILN_ADVERTISE, value: $(KILN_NODE_NAME).kiln}
            - {name: KILN_JOIN, value: "kiln-0.kiln:21211,kiln-1.kiln:21211,kiln-2.kiln:21211"}
            - {name: KILN_BOOTSTRAP_EXPECT, value: "3"}
            - {name: KILN_DATA_DIR, value: /var/lib/kiln}
            - {name: KILN_CLUSTER_KEY_FILE, value: /run/secrets/kiln/cluster.key}
            - {name: KILN_PEER_TLS_CERT, value: /run/secrets/kiln-node/node.pem}
            - {name: KILN_PEER_TLS_CA, value: /run/secrets/kiln-node/ca.pem}
            - {name: KILN_AUTH_FILE, value: /run/secrets/kiln-users/users}
            # Seconds that a stopping node has to hand off its items; the grace period above is longer.
            - {name: KILN_DRAIN_TIMEOUT, value: "180"}
            # MiB for items; the limit below leaves room for the process and its connections.
            - {name: KILN_MEMORY_LIMIT, value: "1024"}
            # If all pods stop at once, no node is left to take the items. Each node then saves as many as fit to its disk,
            # most-read first, and loads them at its next start. The saved items are not encrypted.
            - {name: KILN_SAVE_TO, value: /var/lib/kiln/items}
            - {name: KILN_SAVE_TIMEOUT, value: "15"}
            # Enable this line to keep items in the volume `items`, where they also survive a container crash. They count
            # once toward the memory limit below, because they are stored nowhere else.
            # - {name: KILN_MEMORY_FILE, value: /run/kiln/items}
          ports:
            - {name: memcached, containerPort: 11211}
            - {name: peer, containerPort: 21211}
            - {name: gossip, containerPort: 21211, protocol: UDP}
            - {name: http, containerPort: 31211}
          resources:
            requests: {cpu: "1", memory: 1280Mi}
            limits: {memory: 1280Mi}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # Gives clients time to stop using the pod; SIGTERM then makes the node hand off its items and leave.
            preStop:
              sleep: {seconds: 5}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/kiln}
            - {name: items, mountPath: /run/kiln}
            - {name: cluster-key, mountPath: /run/secrets/kiln, readOnly: true}
            # Each pod sees only its own certificate. Run `kubectl rollout restart` to load renewed certificates.
            - {name: nodes, mountPath: /run/secrets/kiln-node/node.pem, subPathExpr: $(KILN_NODE_NAME).pem, readOnly: true}
            - {name: nodes, mountPath: /run/secrets/kiln-node/ca.pem, subPath: ca.pem, readOnly: true}
            - {name: users, mountPath: /run/secrets/kiln-users, readOnly: true}
      volumes:
        - name: items
          emptyDir: {medium: Memory}
        - name: cluster-key
          secret:
            secretName: kiln-cluster-key
            # Owned by root and readable by the fsGroup group.
            defaultMode: 0440
        - name: nodes
          secret:
            secretName: kiln-nodes
            defaultMode: 0440
        - name: users
          secret:
            secretName: kiln-users
            defaultMode: 0440
  volumeClaimTemplates:
    # The Raft state and node identity take kilobytes. The rest holds saved items, with 64 MiB left free.
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
