# An ACL user of the cluster in user-policy.yaml. The operator generates the Secret shop-redoubt-user.
#
# Guide: docs/how-to/authentication.md#redoubtusers
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtUser
metadata:
  name: shop
  namespace: web
spec:
  clusterName: shared
  clusterNamespace: default
  acl: ["~web:shop:*", "&web:orders", "+@all", "+info"]
  connectionKeys: {REDIS_URL: $(uri)}  # An additional key of the Secret.
  limits: {connections: 200, commandsPerSecond: 20000, cpu: 250m, bandwidth: 50Mi}
