# Replaces the Redis in an application's Helm chart. The Secret app-redis-connection gets the keys that the
# charts expect. Keep only the keys that your chart needs.
#
# Guide: docs/how-to/replace-chart-redis.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: app-redis
spec:
  topology: Replicated
  standalone: true
  auth:
    connectionKeys:
      connection: $(uri)/0  # Airflow
      redis-password: $(password)  # Argo CD
      REDIS_PASSWORD: $(password)  # Harbor
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 256Mi}
  storage: {size: 1Gi}
  persistence: {mode: aof}
