# A sidecar, labels for generated objects, network settings and resources for backup Pods.
# Replace the sidecar's image with your own.
#
# Guide: docs/how-to/customization.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: customization
spec:
  shards: 3
  replicasPerShard: 1
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 256Mi
  storage:
    size: 1Gi
  podTemplate:
    sidecars:
      - name: agent
        image: registry.example.com/agent:1.0
        ports:
          - name: agent
            containerPort: 8125
        resources:
          limits:
            memory: 64Mi
  jobPodTemplate:  # Backup, archive, restore and migration Pods.
    resources:
      limits:
        memory: 1Gi
  objectMetadata:
    services:
      labels:
        team: shop
    persistentVolumeClaims:
      labels:
        team: shop
    secrets:
      annotations:
        example.com/owner: shop
  network:
    stableAddresses: true
    appProtocol: tcp
    clusterDomain: cluster.local
