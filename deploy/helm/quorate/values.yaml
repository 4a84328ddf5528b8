# Chart values. values.schema.json defines the allowed values; docs/operations/deploy.md explains the deployment.

image:
  # Built from deploy/container/Containerfile.
  repository: quorate
  # The chart's appVersion when empty.
  tag: ""
  pullPolicy: IfNotPresent

# Number of nodes: quorate-0, quorate-1, … Three survive the loss of one. Nodes beyond `founders` join when they start.
# Lowering the number removes nodes permanently: read docs/operations/replace-node.md first.
replicas: 3

cluster:
  # Name of the cluster. Fixed at the first start.
  name: quorate
  # Number of pods that found the cluster. All of them must be running at the first start. Never change it.
  founders: 3
  # Number of partitions. Fixed at the first start.
  partitions: 16

# Links between nodes: a Secret with ca.pem, and POD.pem and POD.key for each pod, made by
# `quorate cert ca` and `quorate cert node POD`.
peerTls:
  secretName: quorate-peer-tls

listeners:
  tls:
    # A Secret with tls.crt and tls.key; no TLS listener when empty.
    secretName: ""
    # A Secret with ca.pem. Clients must present a certificate from one of these CAs; its name becomes their principal.
    clientCaSecretName: ""
    port: 8883
  plain:
    # MQTT without TLS, for trusted networks.
    enabled: true
    port: 1883
  # Networks of a load balancer that sends the PROXY protocol header. Applies to all listeners: a connection without
  # the header is closed.
  proxyTrusted: []

service:
  # Service type for clients: ClusterIP, NodePort or LoadBalancer. It routes only to ready nodes.
  type: ClusterIP
  annotations: {}

# The admin listener has no TLS. All requests except probes need the token, and the network policy restricts access.
admin:
  port: 9883
  # A Secret with the key `token`, at least 16 characters long. If empty, anyone who reaches the listener has full access.
  tokenSecretName: quorate-admin-token

peer:
  port: 11883

storage:
  size: 20Gi
  # The cluster's default class when empty. Its disks must honour fsync.
  className: ""

# Access to the databases of flows. Both Secrets are optional: the pods start without them.
flows:
  # Each key becomes a variable, such as DATABASE_URL for `env:DATABASE_URL`. A change needs a restart of the pods.
  environmentSecretName: quorate-flow-environment
  # Each key becomes a file in /etc/quorate/flows, for `file:` and for the certificate of a database's authority.
  filesSecretName: quorate-flow-files

# Extra TOML configuration for every node, such as [limits].
extraConfig: ""

# The limit also covers the workers of flows: allow 128Mi for each flow.
resources:
  requests:
    cpu: "1"
    memory: 1Gi
  limits:
    memory: 2Gi

podDisruptionBudget:
  # One node at a time, so that every group keeps its quorum.
  maxUnavailable: 1

# Keeps pods on different machines. Make it a preference if there are too few machines.
antiAffinity: required

# Spreads pods over zones where possible.
topologySpread:
  zoneKey: topology.kubernetes.io/zone
  maxSkew: 1

networkPolicy:
  # Only nodes reach the peer port, only the same namespace the admin port. Probes come from the machine and always pass.
  enabled: true

# Time until a stopping node is killed. It must exceed the delay before SIGTERM plus the node's shutdown.
terminationGracePeriodSeconds: 90

# Delay before SIGTERM, so that load balancers stop sending new clients first.
preStopSleepSeconds: 5

# A node answers no probe until it has founded or joined its cluster.
startupSecondsMax: 1800

nodeSelector: {}
tolerations: []
podAnnotations: {}
