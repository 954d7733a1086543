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
