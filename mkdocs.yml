# The documentation site. "make html" builds it, because the manual pages must be converted first.
site_name: assent
site_description: Confirmed, durable replication on top of CPG for Corosync clusters
docs_dir: !ENV [ASSENT_SITE_SOURCES, doc]
# Links name files, so that the site also works without a web server.
use_directory_urls: false
theme:
  name: material
  font: false
  palette:
    primary: blue grey
  features: [navigation.sections, navigation.top]
extra_css: [site.css]
markdown_extensions:
  - admonition
  - sane_lists
  - tables
  - pymdownx.superfences
  - toc:
      permalink: true
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [bindings/python]
          options:
            filters: ["!^_", "^__init__$"]
            members_order: source
            separate_signature: true
            line_length: 80
            show_if_no_docstring: true
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
nav:
  - Home: index.md
  - Installation: how-to/install.md
  - Your application keeps the data:
      - Tutorial: tutorials/own-storage.md
      - reference/storage.md
      - how-to/use-the-callbacks.md
  - assent keeps the data:
      - Tutorial: tutorials/developer.md
      - explanation/state-machines.md
      - how-to/upgrade-application.md
      - how-to/repair-application.md
      - how-to/call-over-http.md
      - explanation/state-machines-advanced.md
  - There are only messages:
      - Tutorial: tutorials/porting.md
      - Porting guide: reference/man/assent_porting.7.md
  - The built-in store and locks:
      - how-to/use-the-store.md
      - Locks: reference/man/assent_locks.7.md
  - For operators:
      - Tutorial: tutorials/operator.md
      - how-to/runbook.md
      - how-to/ansible.md
      - how-to/pcs.md
      - how-to/pacemaker-resources.md
      - how-to/postgresql-pacemaker.md
      - how-to/patroni.md
      - how-to/ctdb.md
      - how-to/kubernetes.md
      - how-to/etcd-migration.md
  - Concepts:
      - explanation/how-it-works.md
      - explanation/two-nodes.md
      - explanation/durability.md
      - explanation/alternatives.md
      - explanation/performance.md
      - explanation/security.md
  - Reference:
      - reference/man/index.md
      - reference/cpp-state-machine.md
      - C++ API: reference/cpp/index.html
      - reference/python-state-machine.md
      - reference/python-client.md
      - Python API:
          - reference/python/assent.md
          - reference/python/assent/asyncio.md
          - reference/python/assent/machine.md
          - reference/python/assent/machine/testing.md
      - reference/status-json.md
      - reference/error-causes.md
      - reference/glossary.md
      - reference/stability.md
      - reference/limitations.md
      - reference/etcd-compatibility.md
  - Internals:
      - internals/architecture.md
      - internals/protocol.md
      - internals/decisions.md
      - internals/testing.md
      - internals/etcd.md
      - Formats:
          - reference/application-protocol.md
          - reference/wire-format.md
          - reference/ledger-format.md
          - reference/kv-format.md
          - reference/machine-format.md
          - reference/snapshot-format.md
          - reference/arbiter-format.md
          - reference/etcd-format.md
