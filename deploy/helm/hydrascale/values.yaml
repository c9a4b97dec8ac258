# URL at which clients reach the Service of the release, or an ingress in front of it. Required.
serverUrl: ""

# 3, 5 or 7. Change it with `helm upgrade`, which adds and removes the members of the cluster; `kubectl scale` does not.
replicas: 3

# Image from deploy/Containerfile. The default tag is the chart's appVersion.
image:
  repository: hydrascale
  tag: ""
  pullSecrets: []

# Secret of the type kubernetes.io/tls for the name in serverUrl. Without one the Service offers plain HTTP.
tlsSecret: ""

service:
  type: LoadBalancer
  annotations: {}

# By default the relays are at serverUrl, and its Service also has the port 3478/udp for STUN. With `host`, each relay
# has a Service of its own instead (RELAYS.md). {index} is the number of its pod, in `host` and in annotations.
relay:
  # Name that resolves to that Service, such as relay-{index}.example.com.
  host: ""
  serviceType: LoadBalancer
  annotations: {}

# Public side of Funnel (FUNNEL.md): pods with `hydrascale ingress` and tailscaled, behind a Service of their own.
funnel:
  # Number of pods; 0 starts none.
  replicas: 0
  # Secret whose key `authkey` is a reusable, ephemeral pre-auth key with the tag of the ingresses.
  authKeySecret: ""
  ports: [443]
  # Further flags of `hydrascale ingress`, such as --node-rate=100.
  args: []
  tailscaleImage: tailscale/tailscale:v1.102.5
  service:
    type: LoadBalancer
    annotations: {}
  # Of each of the two containers.
  resources:
    requests: {cpu: 100m, memory: 64Mi}

# Keys of config-example.yaml. The chart sets the addresses, the paths and the bootstrap.
config:
  prefixes:
    v4: 100.64.0.0/10
    v6: fd7a:115c:a1e0::/48
  dns:
    base_domain: tailnet.internal
    override_local_dns: false
  backup:
    # On the pod's volume. "" turns these backups off.
    directory: /var/lib/hydrascale/backups

# Encrypted backups in an S3-compatible bucket, which survive the loss of all volumes (BACKUPS.md).
backup:
  # Such as s3://example-backups/production.
  url: ""
  # Secret whose key `recovery.key` is from `hydrascale generate recovery-secret`. Keep a copy outside the cluster.
  recoverySecret: ""
  # Secret with AWS_REGION, AWS_ACCESS_KEY_ID and other AWS_* variables.
  envSecret: ""

# Existing service account for the replicas, such as one with a role for the bucket.
serviceAccountName: ""

# Names of Secrets, each of which is mounted at /secrets/NAME, for keys such as oidc.client_secret_path.
secrets: []

storage:
  size: 10Gi
  className: ""

resources:
  requests: {cpu: 500m, memory: 512Mi}

# Label of Kubernetes nodes whose value must differ between replicas. "" allows several replicas on one node; the
# failure of that node then stops the cluster.
antiAffinityKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []

# Sources that may read the metrics and the debug pages, as `from` of a NetworkPolicy. By default there is none.
metricsFrom: []

# true: an upgrade fails unless the cluster tolerates the restart of a replica. Set it to false if you need the
# upgrade to repair the cluster.
checkBeforeUpgrade: true

# true: a pod that starts does not run its replica, so that `backup restore` or `cluster recover` can use its volume.
maintenance: false

# Image with sh and kubectl, for the job that runs before each upgrade. The job has all rights on the tailnet, so use an
# image that you trust, by its digest.
kubectlImage: alpine/k8s:1.34.1
