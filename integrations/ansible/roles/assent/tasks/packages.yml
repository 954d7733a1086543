- name: Update the lists of packages
  ansible.builtin.apt:
    update_cache: true
  changed_when: false

- name: Check whether assentd is running
  ansible.builtin.command: systemctl is-active assentd
  register: assent_daemon
  changed_when: false
  failed_when: false

# On a running node, this task only determines whether the packages would change.
- name: Install the packages on the arbiter and on new nodes
  ansible.builtin.apt:
    name: "{{ assent_packages }}"
  check_mode: "{{ assent_daemon.rc == 0 }}"
  register: assent_installation

- name: Upgrade the first node of each site, and then the second
  ansible.builtin.include_tasks: upgrade.yml
  loop: [0, 1]
  loop_control:
    loop_var: assent_turn
  when: assent_daemon.rc == 0 and assent_installation is changed
