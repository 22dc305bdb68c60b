# Clients log in with a certificate instead of a password, and the servers keep an audit log.
# Create the cert-manager ClusterIssuer `workloads` first.
#
# Guide: docs/how-to/authentication.md#certificate-login
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: identities
spec:
  shards: 1
  replicasPerShard: 1
  network:
    stableAddresses: true
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 256Mi
  tls:
    mode: Required
    issuerRef:
      name: workloads
      kind: ClusterIssuer
    clientAuthentication: Required
  userPolicy:
    certificateUri: spiffe://cluster.local/ns/$(NAMESPACE)/sa/$(NAME)
  users:
    - name: reports
      acl: ["cert=spiffe://cluster.local/ns/finance/sa/reports", "%R~*", "+@read", "+@connection"]
  config:
    audit-log: "yes"
