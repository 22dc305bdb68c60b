# Two ACL users, with the default user disabled.
#
# Create the passwords first:
#   kubectl create secret generic app-password --from-literal=password="$(openssl rand -hex 24)"
#   kubectl create secret generic admin-password --from-literal=password="$(openssl rand -hex 24)"
#
# Guide: docs/how-to/authentication.md#acl-users
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: users
spec:
  shards: 3
  replicasPerShard: 1
  network:
    stableAddresses: true
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 256Mi
  auth:
    defaultUser: Disabled
  users:
    - name: app
      passwordSecretName: app-password
      acl: ["~app:*", "+@read", "+@write", "+@connection", "-@dangerous", "+cluster|slots"]
      limits: {connections: 200, cpu: 500m}
    - name: admin
      passwordSecretName: admin-password
      acl: ["~*", "&*", "+@all"]
