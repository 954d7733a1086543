# doc/how-to/ansible.md describes these variables, and those that have no default.
assent_address: "{{ ansible_host | default(inventory_hostname) }}"
assent_arbiter_address: >-
  {{ hostvars[assent_arbiter].assent_address | default(hostvars[assent_arbiter].ansible_host)
     | default(assent_arbiter) }}
assent_version: ""
assent_extra_packages: []
assent_groups: {}
assent_settings: {}
assent_keys: {}
assent_revoked_keys: []
assent_backup_directory: /var/backups/assent
assent_backup_keep: 14
assent_exporter_address: ""
