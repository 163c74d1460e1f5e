# The documentation site. `make docs` builds it with Zensical, the successor of Material for MkDocs.
site_name: Agentscaler
site_description: A Kubernetes operator that autoscales LLM agent services.
docs_dir: build/docs # docs/ and the files that it links to: see hack/site_sources.py
site_dir: build/site
extra_css: [site.css]

theme:
  font: false # no requests to a font service
  features:
    - content.code.copy
    - navigation.footer
    - navigation.indexes
    - navigation.sections
    - search.highlight
    - toc.follow
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

# Only syntax that a Git host renders too.
markdown_extensions:
  - tables
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.highlight
  - pymdownx.superfences

nav:
  - Home: index.md
  - Getting started:
      - getting-started/existing-service.md
      - getting-started/add-the-gate.md
      - getting-started/install.md
      - getting-started/demo.md
  - Concepts:
      - concepts/overview.md
      - concepts/agentdeployment.md
      - concepts/scaling.md
      - concepts/visible-work.md
      - concepts/gate.md
  - How-to guides:
      - how-to/adopt-a-deployment.md
      - how-to/scale-other-workloads.md
      - how-to/protect-long-runs.md
      - how-to/manage-pod-memory.md
      - how-to/gitops.md
      - how-to/keep-keda.md
      - how-to/migrate-from-hpa-or-keda.md
      - how-to/release-and-roll-back.md
      - how-to/stop-using-agentscaler.md
      - how-to/dry-run.md
      - how-to/set-slos.md
      - how-to/schedules.md
      - how-to/scale-on-a-queue.md
      - how-to/sleep.md
      - how-to/stateful-agents.md
      - how-to/share-between-clients.md
      - how-to/custom-metrics.md
      - how-to/meshes-and-load-balancers.md
      - how-to/cache-responses.md
      - how-to/simulate.md
      - how-to/streams-and-websockets.md
      - how-to/background-jobs.md
      - how-to/share-the-queue.md
      - how-to/model-providers.md
      - how-to/scale-by-hand.md
      - how-to/explain.md
      - Frameworks:
          - how-to/frameworks/index.md
          - how-to/frameworks/stacks.md
          - how-to/frameworks/langgraph.md
          - how-to/frameworks/opentelemetry.md
          - how-to/frameworks/celery.md
          - how-to/frameworks/n8n.md
          - how-to/frameworks/temporal.md
          - how-to/frameworks/aiecs.md
          - how-to/frameworks/agentflow.md
          - how-to/frameworks/agentgraph.md
          - how-to/frameworks/genericagents.md
          - how-to/frameworks/aiagentsharp.md
  - Operations:
      - operations/prometheus.md
      - operations/security.md
      - operations/high-availability.md
      - operations/monitoring.md
      - operations/sizing.md
      - operations/upgrade.md
  - Troubleshooting:
      - troubleshooting.md
      - runbook.md
      - operations/failure-behavior.md
  - Reference:
      - reference/api.md
      - reference/conditions.md
      - reference/cli.md
      - reference/helm-values.md
      - reference/metrics.md
      - reference/replica-rules.md
      - reference/signals.md
      - reference/exporters.md
      - reference/demand-templates.md
      - reference/agent-contract.md
      - reference/framework-settings.md
      - reference/gate.md
      - reference/simulation.md
      - reference/demo.md
      - reference/glossary.md
  - Development:
      - development/architecture.md
      - development/recipes.md
  - Benchmarks:
      - benchmarks/keda.md
      - benchmarks/objectives.md
      - benchmarks/random-agents.md
      - benchmarks/control.md
      - benchmarks/ablation.md
      - benchmarks/tuning.md
      - benchmarks/scale.md
      - benchmarks/gate.md
      - benchmarks/gate-limits.md
      - benchmarks/wake.md
