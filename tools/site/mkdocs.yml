# The settings of Zensical, the generator that build.py runs. `nav` lists every page of the manual.
site_name: Redoubt
site_description: A Redis-compatible in-memory data store and its Kubernetes operator
use_directory_urls: false
validation:
  invalid_links: true
  invalid_link_anchors: true
theme:
  font: false # The site loads nothing from other hosts.
  features: [content.code.copy, navigation.footer, navigation.indexes, navigation.tabs, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra_css: [tables.css]
plugins:
  - search
markdown_extensions:
  - admonition
  - pymdownx.highlight
  - pymdownx.quotes: {callouts: true} # GitHub's `> [!WARNING]`
  - pymdownx.superfences
  - tables
  - toc:
      permalink: true
nav:
  - Home: index.md
  - Getting started:
      - getting-started/quick-start.md
      - getting-started/installation.md
      - getting-started/single-server.md
      - getting-started/production-checklist.md
      - getting-started/comparison.md
  - How-to guides:
      - Connect:
          - how-to/connect.md
          - how-to/semantic-search.md
          - how-to/stable-addresses.md
          - how-to/external-access.md
          - how-to/migrate-from-redis.md
          - how-to/migrate-from-bitnami.md
      - Configure and scale:
          - how-to/server-configuration.md
          - how-to/resources.md
          - how-to/storage.md
          - how-to/durability.md
          - how-to/scheduling.md
          - how-to/zone-local-reads.md
          - how-to/customization.md
          - how-to/job-pods.md
          - how-to/service-mesh.md
          - how-to/resharding.md
          - how-to/autoscaling.md
          - how-to/size-a-cache.md
      - Secure:
          - how-to/passwords.md
          - how-to/users.md
          - how-to/credentials.md
          - how-to/share-a-cluster.md
          - how-to/certificate-login.md
          - how-to/audit-log.md
          - how-to/tls.md
      - Back up and restore:
          - how-to/backup.md
          - how-to/restore.md
          - how-to/kept-copies.md
          - how-to/point-in-time-recovery.md
          - how-to/disaster-recovery.md
          - how-to/site-clients.md
      - Operate:
          - how-to/monitoring.md
          - how-to/console.md
          - how-to/rolling-updates.md
          - how-to/maintenance-window.md
          - how-to/switchover.md
          - how-to/hibernation.md
          - how-to/upgrade.md
          - how-to/gitops.md
          - how-to/subchart.md
      - Without Kubernetes:
          - how-to/standalone-cluster.md
          - how-to/sentinel.md
  - Concepts:
      - concepts/operator.md
      - concepts/high-availability.md
      - concepts/topologies.md
      - concepts/security.md
      - concepts/managed-mode.md
      - concepts/cluster.md
      - concepts/sharded-search.md
      - concepts/replication.md
      - concepts/synchronous-replication.md
      - concepts/sites.md
      - concepts/persistence.md
      - concepts/memory.md
      - concepts/memory-limit.md
      - concepts/connection-memory.md
      - concepts/waiting.md
      - concepts/overload.md
      - concepts/transactions.md
      - concepts/pubsub.md
      - concepts/streams.md
      - concepts/json.md
      - concepts/arrays.md
      - concepts/bloom-filters.md
      - concepts/vector-sets.md
      - concepts/search-indexes.md
      - concepts/scripting.md
  - Reference:
      - Kubernetes:
          - reference/api.md
          - reference/api-backups.md
          - reference/api-users.md
          - reference/samples.md
          - reference/status.md
          - reference/blockers.md
          - reference/events.md
          - reference/kubectl.md
          - reference/operator-configuration.md
          - reference/operator-metrics.md
      - Server:
          - reference/commands.md
          - reference/search-queries.md
          - reference/search-commands.md
          - reference/search-differences.md
          - reference/configuration.md
          - reference/metrics.md
          - reference/diagnostics.md
          - reference/acl.md
          - reference/isolation.md
          - reference/platforms.md
          - reference/tls.md
          - reference/cli.md
      - reference/backup-cli.md
      - reference/object-stores.md
      - reference/redis-compatibility.md
      - reference/compatibility.md
      - reference/benchmarks.md
      - reference/glossary.md
  - Troubleshooting:
      - troubleshooting/index.md
      - troubleshooting/alerts.md
  - Development:
      - development/testing.md
      - development/memory-parity.md
      - development/devcluster.md
      - development/realnode.md
      - development/performance.md
      - development/benchmarks.md
      - development/protocol-extensions.md
      - development/releases.md
      - decisions/index.md
