- name: Create the directory for the backup's settings
  ansible.builtin.file:
    path: /etc/systemd/system/assent-backup.service.d
    state: directory
    mode: "755"

- name: Write the backup's settings
  ansible.builtin.copy:
    dest: /etc/systemd/system/assent-backup.service.d/ansible.conf
    content: |
      [Service]
      Environment="DIRECTORY={{ assent_backup_directory }}" KEEP={{ assent_backup_keep }}
    mode: "644"
  register: assent_backup_settings

- name: Enable the daily backup
  ansible.builtin.systemd:
    name: assent-backup.timer
    enabled: true
    state: started
    daemon_reload: "{{ assent_backup_settings is changed }}"

# The task does not wait, because a group cannot be saved before its application runs.
- name: Start a first backup with those settings
  ansible.builtin.systemd:
    name: assent-backup.service
    state: started
    no_block: true
  when: assent_backup_settings is changed
