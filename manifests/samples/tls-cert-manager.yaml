# TLS with a certificate from cert-manager. Needs an issuer that provides ca.crt, such as a CA issuer.
#
# Guide: docs/how-to/tls.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: tls-cert-manager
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
  tls:
    mode: Required
    issuerRef:
      name: my-issuer
      kind: ClusterIssuer  # Default: an Issuer in the cluster's namespace.
