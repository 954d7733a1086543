assent_is_node: "{{ inventory_hostname != assent_arbiter }}"
assent_nodes: "{{ groups[assent_site] }}"
assent_packages: >-
  {{ ((['assent', 'libassent1'] if assent_is_node else ['assent-arbiter'])
      + ['assent-exporter'] + assent_extra_packages)
     | product(['=' ~ assent_version if assent_version else '']) | map('join') | list }}

# The node that changes the site's settings. A new site is created on its first node.
assent_leader: >-
  {{ assent_nodes | map('extract', hostvars) | selectattr('assent_has_joined')
     | map(attribute='inventory_hostname') | first | default(assent_nodes[0]) }}

assent_ctl: [assentctl, -o, json]
assent_arbiterctl: [assent-arbiterctl, -o, json]
# Passes standard input to a command as a private file, which exists only while the command runs.
assent_with_secret:
  - sh
  - -ec
  - file=$(mktemp -p /run); trap 'rm "$file"' EXIT; cat >"$file"; "$@" --secret-file "$file"
  - sh

# These variables describe the latest command of run.yml.
assent_output: "{{ assent_result.stdout | default('{}', true) | from_json }}"
assent_needs_token: "{{ assent_result.rc | default(1) == 77 }}"
