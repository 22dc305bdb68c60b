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
      - getting-started/production-checklist.md
      - getting-started/comparison.md
  - How-to guides:
      - Applications:
          - how-to/connect.md
          - how-to/replace-chart-redis.md
          - how-to/external-access.md
          - how-to/semantic-search.md
          - how-to/migrate-from-redis.md
          - how-to/migrate-from-bitnami.md
      - Configuration:
          - how-to/server-configuration.md
          - how-to/storage.md
          - how-to/customization.md
          - how-to/scaling.md
          - how-to/size-a-cache.md
      - Security:
          - how-to/authentication.md
          - how-to/tls.md
          - how-to/share-a-cluster.md
      - Recovery:
          - how-to/node-failure.md
          - how-to/backup.md
          - how-to/point-in-time-recovery.md
          - how-to/disaster-recovery.md
      - Operations:
          - how-to/monitoring.md
          - how-to/maintenance.md
          - how-to/upgrade.md
          - how-to/gitops.md
  - Concepts:
      - concepts/operator.md
      - concepts/topologies.md
      - concepts/high-availability.md
      - concepts/replication.md
      - concepts/persistence.md
      - concepts/memory.md
      - concepts/overload.md
      - concepts/security.md
  - Without Kubernetes:
      - standalone/single-server.md
      - standalone/installation.md
      - standalone/sentinel.md
      - standalone/cluster.md
      - standalone/backup.md
      - standalone/migrate.md
      - standalone/sites.md
  - Reference:
      - Resources:
          - reference/api.md
          - reference/api-backups.md
          - reference/api-users.md
          - reference/samples.md
          - reference/status.md
          - reference/blockers.md
          - reference/events.md
      - Operator:
          - reference/operator-configuration.md
          - reference/operator-metrics.md
          - reference/autoscaling.md
      - Commands and data types:
          - reference/commands.md
          - reference/transactions.md
          - reference/scripting.md
          - reference/pubsub.md
          - reference/streams.md
          - reference/json.md
          - reference/arrays.md
          - reference/bloom-filters.md
          - reference/vector-sets.md
      - Search:
          - reference/search-indexes.md
          - reference/search-queries.md
          - reference/search-commands.md
          - reference/sharded-search.md
          - reference/search-differences.md
      - Server:
          - reference/configuration.md
          - reference/metrics.md
          - reference/diagnostics.md
          - reference/memory.md
          - reference/connections.md
          - reference/replication.md
          - reference/cluster.md
          - reference/file-formats.md
      - Access:
          - reference/acl.md
          - reference/isolation.md
          - reference/tls.md
          - reference/audit-log.md
      - Tools:
          - reference/kubectl.md
          - reference/console.md
          - reference/cli.md
          - reference/backup-cli.md
          - reference/object-stores.md
          - reference/migration.md
      - Product:
          - reference/redis-compatibility.md
          - reference/compatibility.md
          - reference/platforms.md
          - reference/benchmarks.md
          - reference/glossary.md
  - Troubleshooting:
      - troubleshooting/index.md
      - troubleshooting/alerts.md
  - Development:
      - Tests:
          - development/testing.md
          - development/memory-parity.md
          - development/devcluster.md
          - development/realnode.md
          - development/releases.md
      - Design:
          - development/failover.md
          - development/performance.md
          - development/benchmarks.md
          - development/resource-control.md
          - development/protocol-extensions.md
      - decisions/index.md
