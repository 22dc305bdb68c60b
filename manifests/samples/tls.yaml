# TLS with a certificate that the operator issues and renews.
# Clients find the CA certificate under the key ca.crt of the Secret encrypted-tls.
#
# Guide: docs/how-to/tls.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: encrypted
spec:
  shards: 3
  replicasPerShard: 1
  network:
    stableAddresses: true  # Also lets clients verify host names.
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 256Mi
  tls:
    mode: Required  # Allowed also accepts plaintext clients.
