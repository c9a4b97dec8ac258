# URL at which clients reach the Service of the release, or an ingress in front of it. Required.
serverUrl: ""

# 3, 5 or 7. Change it with `helm upgrade`, which adds and removes the members of the cluster; `kubectl scale` does not.
replicas: 3

# Image from deploy/Containerfile. The default tag is the chart's appVersion.
image:
  repository: hydrascale
  tag: ""
  digest: ""
  pullPolicy: ""
  pullSecrets: []

# Secret of the type kubernetes.io/tls for the name in serverUrl. For ACME, set config.tls_letsencrypt_hostname
# instead. With neither, the replicas serve plain HTTP, and the load balancer or ingress must terminate TLS.
tlsSecret: ""

# Secret whose key `key` is from `hydrascale generate sealing-key`. Replicas use it to form the cluster, and to rejoin
# after the loss of a volume. By default the hook creates RELEASE-bootstrap.
existingSecret: ""

service:
  type: LoadBalancer
  labels: {}
  annotations: {}
  loadBalancerClass: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  ipFamilyPolicy: ""
  # Local keeps the addresses of clients, which STUN, the limits and the audit log need.
  externalTrafficPolicy: Local
  # true: port 80 redirects the API and the console to serverUrl. Set it if the load balancer terminates TLS.
  redirectHttp: false
  # Such as {name: grpc, port: 50443}.
  extraPorts: []

# By default the relays are at serverUrl, and its Service also has the port 3478/udp for STUN. With `host`, each relay
# has a Service of its own instead (how-to/configure-relays.md). {index} is the number of its pod, in `host` and in annotations.
relay:
  # Name that resolves to that Service, such as relay-{index}.example.com.
  host: ""
  serviceType: LoadBalancer
  loadBalancerClass: ""
  annotations: {}

# Public side of Funnel (how-to/publish-with-funnel.md): pods with `hydrascale ingress` and tailscaled, behind a Service of their own.
funnel:
  # Number of pods; 0 starts none.
  replicas: 0
  # Secret whose key `authkey` is a reusable, ephemeral pre-auth key with the tag of the ingresses.
  authKeySecret: ""
  ports: [443]
  # Further flags of `hydrascale ingress`, such as --node-rate=100.
  args: []
  tailscaleImage: tailscale/tailscale:v1.104.4
  service:
    type: LoadBalancer
    loadBalancerClass: ""
    annotations: {}
  # Of each of the two containers.
  resources:
    requests: {cpu: 100m, memory: 64Mi}

# Recorders of SSH sessions (reference/recorder.md): pods with `hydrascale recorder` and tailscaled. They need Kubernetes 1.29.
recorder:
  enabled: false
  replicas: 2
  # Secret whose key `authkey` is a reusable pre-auth key with the tag of the recorders. It must not be ephemeral.
  authKeySecret: ""
  # Time for which a stopping pod waits for its open sessions.
  drainSeconds: 3600
  # Further flags of `hydrascale recorder`, such as --spool-size=20000.
  args: []
  tailscaleImage: tailscale/tailscale:v1.104.4
  # Volume of each pod, for the node's key and for sessions that are not uploaded yet. An upgrade cannot change it.
  storage:
    size: 5Gi
    className: ""
  # Of each of the two containers.
  resources:
    requests: {cpu: 100m, memory: 128Mi}

# Keys of config-example.yaml. The chart sets the addresses, the paths and the bootstrap.
config:
  prefixes:
    v4: 100.64.0.0/10
    v6: fd7a:115c:a1e0::/48
  dns:
    base_domain: tailnet.internal
    override_local_dns: false
  node:
    # Key expiry of a new cluster. To change that of an existing one, set `expiry` here.
    initial_expiry: 180d

# Each replica writes backups to its volume, unless config.backup.directory is "". Encrypted backups in an S3-compatible
# bucket also survive the loss of all volumes (how-to/back-up.md).
backup:
  # Such as s3://example-backups/production.
  url: ""
  # Secret whose key `recovery.key` is from `hydrascale generate recovery-secret`. Keep a copy outside the cluster.
  recoverySecret: ""
  # Secret with AWS_REGION, AWS_ACCESS_KEY_ID and other AWS_* variables.
  envSecret: ""

# Account of the replicas, which need no access to the Kubernetes API. The default name is the release's.
serviceAccount:
  create: true
  name: ""
  # Such as the role for the bucket.
  annotations: {}
  automountToken: false

# Names of Secrets, each of which is mounted at /secrets/NAME, for keys such as oidc.client_secret_path.
secrets: []

# Additions to the pods of the replicas, in Kubernetes' format.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
extraContainers: []
extraInitContainers: []
podLabels: {}
podAnnotations: {}
# Annotations of the StatefulSet.
annotations: {}
# Labels of all objects and pods.
commonLabels: {}

# how-to/run-on-kubernetes.md describes how to grow existing volumes.
storage:
  size: 10Gi
  className: ""

resources:
  requests: {cpu: 500m, memory: 512Mi}

# Label of Kubernetes nodes whose value must differ between replicas. "" allows several replicas on one node; the
# failure of that node then stops the cluster.
antiAffinityKey: kubernetes.io/hostname
affinity: {}
# The default labelSelector selects the replicas.
topologySpreadConstraints:
  - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}

# These five values apply to all pods. On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# A new cluster answers only when all of its pods run.
startupProbe:
  httpGet: {path: /health, port: metrics}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 1800
livenessProbe:
  httpGet: {path: /health, port: metrics}
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 6
  # A frozen replica does not react to SIGTERM, and its clients get no revocations until it is killed.
  terminationGracePeriodSeconds: 5
# Unlike /health/ready, this check keeps the last replicas and their relays in the Service without a quorum.
readinessProbe:
  httpGet: {path: /health/serving, port: metrics}
  periodSeconds: 2
  # With the default of 1 s, a CPU spike would take all pods out of the Service.
  timeoutSeconds: 5
terminationGracePeriodSeconds: 60

# Admits everyone to the public ports and gRPC, and only replicas to the peer port.
networkPolicy:
  enabled: true
  extraIngress: []
# Sources that may read the metrics and the debug pages, as `from` of a NetworkPolicy.
metricsFrom: []

# Objects of the Prometheus Operator. Set the labels by which your Prometheus selects them.
podMonitor:
  enabled: false
  labels: {}
  interval: 15s
  # The network policy admits this namespace, in addition to metricsFrom.
  prometheusNamespace: monitoring
# The rules expect the label job="hydrascale/NAMESPACE/RELEASE", which the PodMonitor sets.
prometheusRule:
  enabled: false
  labels: {}

# Job that runs before each installation, upgrade and rollback. It creates the bootstrap Secret, adds and removes
# members, and checks the cluster's health. Without it, set existingSecret and do not change `replicas`.
hook:
  enabled: true
  podLabels: {}
  podAnnotations: {}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {cpu: "1", memory: 256Mi}

# true: an upgrade fails unless the cluster tolerates the restart of a replica. Set it to false if you need the
# upgrade to repair the cluster.
checkBeforeUpgrade: true

# true: a pod that starts does not run its replica, so that `backup restore` or `cluster recover` can use its volume.
maintenance: false

# Image with sh and kubectl for the hook. It has all rights on the tailnet, so use an image that you trust, by its digest.
kubectlImage: alpine/k8s:1.34.1
