- name: Refuse the check mode, which would omit most changes
  ansible.builtin.assert:
    that: not ansible_check_mode
    fail_msg: The role does not support --check.
    quiet: true

- name: Require settings in the syntax of assentctl
  ansible.builtin.assert:
    that: values | map('type_debug') | intersect(['bool', 'list', 'dict', 'NoneType']) | length == 0
    fail_msg: >-
      A setting is not a string or a number. Quote words such as "on", and write a list as one
      string with spaces.
    quiet: true
  vars:
    values: >-
      {{ ([assent_settings] + assent_groups.values() | list) | map('dict2items') | flatten(1)
         | map(attribute='value') | list }}

- name: Install or upgrade the packages
  ansible.builtin.import_tasks: packages.yml

- name: Set up the site
  when: assent_is_node
  block:
    - name: Form the cluster
      ansible.builtin.import_tasks: cluster.yml
    - name: Change the cluster's settings
      ansible.builtin.import_tasks: settings.yml
      when: inventory_hostname == assent_leader
    - name: Schedule the backups
      ansible.builtin.import_tasks: backups.yml

- name: Set the exporter's address
  ansible.builtin.lineinfile:
    path: /etc/default/assent-exporter
    regexp: ^ASSENT_EXPORTER_OPTIONS=
    line: ASSENT_EXPORTER_OPTIONS="{{ options }}"
  vars:
    options: "{{ assent_exporter_address and '--listen ' ~ assent_exporter_address }}"
  register: assent_exporter_settings

- name: Start the exporter with that address
  ansible.builtin.systemd:
    name: assent-exporter
    state: "{{ 'restarted' if assent_exporter_settings is changed else 'started' }}"
