# Serai's image. Empty: serai:VERSION for a release's chart, and serai:dev in a checkout.
image: ""
# Serai runs in this image too, and needs glibc 2.28 and libgcc_s there. So avoid the distroless one.
envoyImage: docker.io/envoyproxy/envoy:v1.40.2
imagePullPolicy: IfNotPresent
# Names of Secrets, also for meshed pods. Create them in each namespace.
imagePullSecrets: []

# Each Kubernetes that shares the servers needs a name of its own. An upgrade can't change these two.
clusterName: kubernetes
datacenter: dc1
# The DNS domain of Services. The certificate of the API has its full name, too.
clusterDomain: cluster.local

# The service names that each namespace may take, such as {shop: [web, "team-*"]}.
# "*" grants all names, also those of services on machines.
names: {}
# How long the token of a sidecar or the controller lives: 1m to 24h. They renew it.
tokenLifetime: 1h
# For repairs: the upgrade to this revision of the release needs no ready servers, and pulls no image first.
repairRevision: 0

servers:
  replicas: 3
  # Kubernetes refuses a change of these two after the installation.
  storage: 10Gi
  storageClass: ""
  # Servers share a node only if they must. Give them three nodes, or the loss of one can stop all writes.
  nodeSelector: {}
  tolerations: []
  resources: {requests: {cpu: 100m, memory: 128Mi}}
  # LoadBalancer or NodePort lets other sites reach port 8300. It takes annotations and loadBalancerSourceRanges, too.
  service: {type: ""}
  # More keys of Serai's configuration, such as {log_level: debug}. They go into a ConfigMap.
  config: {}
  # `agents` and `controller` take these six, too. The lists have the form that a pod has.
  podLabels: {}
  podAnnotations: {}
  serviceAccountAnnotations: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

agents:
  # Each node keeps its agent's identity and registrations below this directory.
  hostPath: /var/lib/serai-kubernetes
  # How many agents restart at once: a number, or a share such as 10%.
  maxUnavailable: 1
  # Empty: the chart's own class, just below those of Kubernetes.
  priorityClassName: ""
  resources: {requests: {cpu: 50m, memory: 64Mi}}
  config: {}

controller:
  resources: {requests: {cpu: 100m, memory: 100Mi}}

# The operator, and the Jobs that Helm runs.
jobs:
  resources: {requests: {cpu: 50m, memory: 32Mi}}

# With addresses, the chart starts no servers.
externalServers:
  # Items of retry_join.
  addresses: []
  # The text of ca.pem from a server's data directory.
  ca: ""
  # A Secret with an agent's join token under `token`. Empty: agents join with their service account.
  joinTokenSecret: ""
  # A Secret with an ACL token under `token`. It needs acl:write.
  aclTokenSecret: ""

# Where the servers get the public keys of service account tokens.
issuer:
  # Empty: the API server, by its name inside Kubernetes. External servers need a URL.
  jwksURL: ""
  # The CA of that URL, in PEM. Empty: the API server's CA. `system`: the public CAs.
  ca: ""

sync:
  enabled: true
  # True syncs all Services that don't opt out. False syncs only those with the annotation service-sync.
  default: false
  # The synced services leave the catalog when no controller has run for this long.
  nodeTTL: 5m

mesh:
  enabled: true
  # The default for pods. Transparent mode adds an init container with NET_ADMIN.
  transparent: true
  # Custom resources: `install` their CRDs, use `existing` ones, or "off".
  resources: install
  # The lifetime of the webhook's certificate. The controller renews it.
  certificateLifetime: 24h

meshGateway:
  replicas: 0
  service: {type: LoadBalancer}
  # The host at which other sites reach that Service. Empty: its load balancer, or each pod's node.
  address: ""
