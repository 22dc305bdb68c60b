# External access through a shared Gateway. Needs Gateway API 1.5 or later, a TLS listener in
# Passthrough mode, and a DNS record that points *.redis.example.com to the Gateway.
#
# Guide: docs/how-to/external-access.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: expose-gateway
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
  expose:
    type: Gateway
    gateway:
      name: edge
      namespace: ingress
      sectionName: redis  # The listener. Optional if the Gateway has only one.
      domain: redis.example.com
      port: 6379
