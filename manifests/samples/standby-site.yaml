# One of two sites. The other site applies this manifest with `self: us`.
#
# Guide: docs/how-to/disaster-recovery.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: standby-site
spec:
  shards: 3
  replicasPerShard: 1
  network:
    stableAddresses: true
  resources:
    limits:
      memory: 256Mi
  storage:
    size: 1Gi
  persistence:
    mode: aof
  auth:
    secretName: application-password  # The same password at both sites.
  tls:
    mode: Required
  expose:
    type: LoadBalancer
  sites:
    self: eu
    primary: eu  # Change this field at both sites to switch over.
    members:
      - name: eu
        addresses: ["cache.eu.example.com:6379"]
      - name: us
        addresses: ["cache.us.example.com:6379"]
    passwordSecretName: site-password
    caSecretName: site-trust  # The CAs of both sites.
    compression: true
    redirectClients: true  # External cluster clients follow a switchover.
