# docs/operating/kubernetes.md has further notes on these values.

# Built with `docker build -f docker/Dockerfile`.
image: kiln:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The name of the objects. The default is the release's name, with "-kiln" added if it does not contain "kiln".
fullnameOverride: ""

# Three or more survive the loss of a pod. A change restarts no pod.
replicas: 3

# Items get the memory limit less a fifth, or less 64 MiB if that is more.
resources:
  requests: {cpu: 100m}
  limits: {memory: 320Mi}

# Options of `kiln serve` by their long names, such as {max-item-size: 4m, conn-limit: 4096}.
# If the values under a key never change (Loki, Mimir), set after-outage: keep.
settings: {}

# true adds the service NAME-client, one address that leads to any ready pod. A client that bans this address after a
# pod has closed its connection drops its deletes, and leaves stale values. By default, a release keeps what it has.
balancedService: null

# Prefixes of the keys that survive the loss of a pod, such as ["session:*"]. They apply when the cluster is created;
# `kiln backup` changes them later.
backup: []

# The time that a stopping pod has to hand its items to the others, and a starting pod to get its share.
drainSeconds: 180
# The time between one pod becoming ready and an upgrade stopping the next.
minReadySeconds: 30

clusterKey:
  # A Secret with the entry cluster.key. Without one, the chart generates a key and keeps it over upgrades.
  existingSecret: ""

auth:
  # Without the two values below, true generates the account app, whose password is in the Secret NAME-login, and false
  # admits clients without a login. By default, a new release gets the account unless it has tls.requireClientCertificates,
  # and an installed one keeps what it has.
  generate: null
  # Lines of the accounts file: user:password, or the output of `kiln auth hash`.
  users: []
  # A Secret with the accounts file in the entry users.
  existingSecret: ""

tls:
  # A Secret with tls.crt and tls.key. Clients must use TLS if it is set.
  existingSecret: ""
  # Admit only clients with a certificate from the authority in the Secret's ca.crt.
  requireClientCertificates: false

peerTLS:
  # A Secret with ca.pem, and POD.pem with each pod's certificate and key. Links are encrypted without it, too.
  existingSecret: ""

networkPolicy:
  enabled: true
  # The pods that may use the cache, as NetworkPolicy peers. The default is all pods in the namespace.
  clients:
    - podSelector: {}
  # The pods that may read the metrics and the dashboard, which shows the names of hot keys.
  monitoring:
    - podSelector: {}

# A volume for each pod's votes, and for its items while all pods are down.
persistence:
  enabled: true
  # By default, enough for the items at the first installation, and at least 1Gi.
  size: ""
  storageClass: ""
  # The saved items are not encrypted.
  saveItems: true
# Keep items in a memory volume, where they survive a crash of the container.
memoryFile: false

# A file for evicted values, on a second volume of each pod. The volume is created and deleted with the pod.
flash:
  # The size of the volume, such as 100Gi, of which the file takes nine tenths. Empty turns flash off.
  # The file of a volume under 8Gi leaves 768Mi to the file system, or half of the volume if that is less.
  size: ""
  # A class of SSDs, preferably local ones.
  storageClass: ""

# preferred: use different machines if there are enough; required: never put two pods on one machine.
antiAffinity: preferred
zones:
  # preferred or required: spread the pods evenly over zones.
  spread: preferred
  # The pod label that tells a node its zone. Kubernetes 1.35 and later copy this one from the machine.
  podLabel: topology.kubernetes.io/zone

# Replaces the default user, group and fsGroup, which are all 11211. On OpenShift, set {runAsNonRoot: true}.
podSecurityContext: {}
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""

# Both objects need the Prometheus operator.
metrics:
  serviceMonitor: false
  alerts: false
  # Labels by which your Prometheus selects them.
  labels: {}
  interval: 15s
  # Required with logins: a Secret with the entries user and password, for an account with the stats right,
  # or else NAME-login.
  loginSecret: ""

# A near node in an application's own pod. It needs no root, no host path and no cluster key.
sidecar:
  # Names of application containers. The ConfigMap NAME-sidecar gets a patch for `kubectl patch` under each name.
  # A chart that depends on this one can include templates/_sidecar.tpl instead.
  containers: []
  # Required with your own accounts. The application gets this account's rights and prefix.
  account: ""
  # A Secret in the application's namespace. It needs the entry password for logins, ca.crt for TLS, and client.pem
  # (a certificate and its key) for tls.requireClientCertificates.
  existingSecret: ""
  # Start the application only when the near node reaches an owner. Otherwise its first requests may fail.
  waitForCluster: true
  # Writes on other machines wait for this node, so a busy application must not keep it off the CPU. Set no CPU limit.
  resources:
    requests: {cpu: 250m}
    limits: {memory: 256Mi}
  # Options of `kiln near`. With TLS, the cluster's certificate must include the name in servers, which is
  # NAME.NAMESPACE.svc by default, or NAME-client.NAMESPACE.svc with the balanced service.
  settings: {}

# A near node on every machine. Pods reach it by mounting hostPath, and log in there with the accounts in auth.
near:
  enabled: false
  # Required with your own accounts: the near nodes' account. An application gets only the rights and keys that both its
  # own account and this one allow, so use `kiln auth hash --all-keys` if the applications have prefixes.
  account: ""
  # A Secret in the release's namespace, with the same entries as sidecar.existingSecret.
  existingSecret: ""
  # The directory of near.sock on the machine. The default is /run/kiln/NAMESPACE/NAME.
  hostPath: ""
  # The group that may use the socket.
  group: 11211
  resources:
    requests: {cpu: 50m}
    limits: {memory: 256Mi}
  # Options of `kiln near`, as in sidecar.settings.
  settings: {}
  # While a near pod is away, its machine's clients are refused. OnDelete leaves the pods alone in an upgrade.
  updateStrategy: RollingUpdate
  # Replaces priorityClassName. A class above the applications' keeps the pod from being evicted before them.
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
