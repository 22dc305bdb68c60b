# The default values install the same objects as manifests/. README.md describes every value.

# For the `condition` of a parent chart. This chart does not read the value.
enabled: true

# Install the CRDs. `helm upgrade` upgrades the CRDs, and `helm uninstall` keeps them.
crds:
  install: true

image:
  registry: ""
  repository: redoubt-operator
  # Defaults to the chart's appVersion.
  tag: ""
  # Image digest (sha256:...). Takes precedence over the tag.
  digest: ""
  pullPolicy: ""
# For the operator, the servers and the jobs. Create the Secrets in each namespace that has clusters, too.
imagePullSecrets: []
# Server image for clusters without spec.image, such as registry.example.com/redoubt-server:0.1.0.
serverImage: ""

# Number of operator Pods. One Pod is the leader, and the others are standbys.
replicas: 2

# Namespaces to watch. Each namespace must exist and gets a Role.
# If the list is empty, the operator watches all namespaces through a ClusterRole.
watchNamespaces: []
# Create a ClusterRole for reading Nodes and PersistentVolumes, so that the operator detects lost and cordoned
# nodes immediately, and replaces volumes that are pinned to a lost node.
watchNodes: true
logLevel: info
# Serve the web console on localhost in the operator Pods, for `kubectl redoubt console`.
console:
  enabled: true

rbac:
  create: true
  # Add the Redoubt resources to the built-in ClusterRoles view, edit and admin.
  # If null, the chart does so unless watchNamespaces is set and watchNodes is false.
  aggregate: null
serviceAccount:
  create: true
  # Defaults to the name of the operator's Deployment.
  name: ""
  annotations: {}

resources:
  requests:
    cpu: 50m
    memory: 128Mi
  limits:
    # 1,000 clusters of six Pods use about half of this limit.
    memory: 512Mi

podDisruptionBudget:
  enabled: true
  minAvailable: 1

# Allow ingress to the operator Pods only on the HTTP port and the ports of service meshes.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may scrape the operator. An empty list allows all sources.
  from: []
  # Namespaces in which a NetworkPolicy restricts the cluster bus to Redoubt server Pods.
  clusterNamespaces: []

# serviceMonitor, podMonitor and prometheusRule need the CRDs of the Prometheus Operator.
# Scrape the operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
# Scrape the servers in the watched namespaces. Uses HTTPS for clusters that have TLS.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}
  # Additional labels for every alert.
  alertLabels: {}
  # URL of docs/troubleshooting/alerts.md. If set, every alert gets a runbook_url annotation.
  runbookUrl: ""

# Create a ConfigMap with the Grafana dashboards, for Grafana's dashboard sidecar.
dashboards:
  enabled: false
  # Labels that the sidecar selects.
  labels:
    grafana_dashboard: "1"
  # For example, grafana_folder: Redoubt.
  annotations: {}

# `helm test` runs `kubectl redoubt selftest`. Add --skip-tests if you apply the output of `helm template`.
selftest:
  enabled: true
  # Namespace of the temporary cluster. Defaults to the first of watchNamespaces, or the release's namespace.
  namespace: ""
  # A RedoubtCluster spec whose settings the test uses.
  spec: {}
  # A step fails if it makes no progress for this time.
  timeoutSeconds: 180

# Additional labels for all objects, and for the operator Pods only.
extraLabels: {}
podLabels: {}
# If null, the Pods get the prometheus.io scrape annotations unless serviceMonitor is enabled.
podAnnotations: null
extraEnv: []

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# If null, the operator Pods get preferred anti-affinity across nodes.
affinity: null
nodeSelector: {}
tolerations: []
# If empty while affinity is null, the Pods must use different nodes if several exist, and prefer different zones.
topologySpreadConstraints: []
priorityClassName: ""
terminationGracePeriodSeconds: 10
