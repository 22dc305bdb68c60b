# RBAC rules of the operator:
#
#   ClusterRole redoubt-operator         Manages Redoubt resources and the objects that they own. To watch only some
#                                        namespaces, use RoleBindings there and set REDOUBT_WATCH_NAMESPACES.
#   ClusterRole redoubt-operator-nodes   Optional. Detects lost and cordoned nodes immediately. If you omit this
#                                        role, set REDOUBT_WATCH_NODES=no.
#   Role redoubt-operator                Manages the leader election Lease in the operator's namespace.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: redoubt-operator
  namespace: redoubt-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: redoubt-operator
rules:
  - apiGroups: [redoubt.dev]
    resources: [redoubtclusters]
    verbs: [get, list, watch]
  - apiGroups: [redoubt.dev]
    resources: [redoubtclusters/status]
    verbs: [patch]
  - apiGroups: [redoubt.dev]
    resources: [redoubtusers]
    verbs: [list]
  - apiGroups: [redoubt.dev]
    resources: [redoubtusers/status]
    verbs: [patch]
  # The operator sets a missing spec.shards if a HorizontalPodAutoscaler or KEDA targets the cluster.
  - apiGroups: [redoubt.dev]
    resources: [redoubtclusters/scale]
    verbs: [patch]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list]
  - apiGroups: [keda.sh]
    resources: [scaledobjects]
    verbs: [list]
  # Schedules create RedoubtBackups, and delete them when retention has removed their data.
  - apiGroups: [redoubt.dev]
    resources: [redoubtbackups]
    verbs: [list, create, delete]
  - apiGroups: [redoubt.dev]
    resources: [redoubtbackupschedules]
    verbs: [list]
  - apiGroups: [redoubt.dev]
    resources: [redoubtbackups/status, redoubtbackupschedules/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  # Rolling updates evict Pods, so that PodDisruptionBudgets apply.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # In-place resize gives a running Pod more memory without a restart.
  - apiGroups: [""]
    resources: [pods/resize]
    verbs: [patch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, create, patch]
  # The operator deletes external access Services that are no longer needed.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, create, patch, delete]
  # Secrets are read by name and never listed.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, create, patch, delete]
  # Backup, archive and restore Pods are sized within the namespace's LimitRanges.
  - apiGroups: [""]
    resources: [limitranges]
    verbs: [list]
  # The Ready condition checks that the Services have endpoints.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
  # For expose.gateway: one TLSRoute for each Pod.
  - apiGroups: [gateway.networking.k8s.io]
    resources: [tlsroutes]
    verbs: [get, list, create, patch]
  # For tls.issuerRef: the operator creates a Certificate and reads issuer errors from its CertificateRequests.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificaterequests]
    verbs: [list]
  # The operator never deletes these objects. OpenShift requires the permission to change an owner reference,
  # which the operator does to adopt restored objects and for storage.reclaim.
  - apiGroups: [""]
    resources: [configmaps, secrets]
    verbs: [delete]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [tlsroutes]
    verbs: [delete]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [delete]
  # The operator emits Events, and quotes warnings about stuck Pods and volumes in the cluster's status.
  - apiGroups: [""]
    resources: [events]
    verbs: [list, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: redoubt-operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: redoubt-operator
subjects:
  - kind: ServiceAccount
    name: redoubt-operator
    namespace: redoubt-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: redoubt-operator-nodes
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  # The operator replaces a member whose volume is pinned to a lost node.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  # The operator adds a temporary replica, so that Karpenter can replace a drifted node.
  - apiGroups: [karpenter.sh]
    resources: [nodeclaims]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: redoubt-operator-nodes
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: redoubt-operator-nodes
subjects:
  - kind: ServiceAccount
    name: redoubt-operator
    namespace: redoubt-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: redoubt-operator
  namespace: redoubt-system
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: redoubt-operator
  namespace: redoubt-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: redoubt-operator
subjects:
  - kind: ServiceAccount
    name: redoubt-operator
    namespace: redoubt-system
