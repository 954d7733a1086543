- name: Revoke keys
  ansible.builtin.include_tasks: run.yml
  vars:
    assent_step: Revoke the key {{ item }}
    assent_command: "{{ assent_ctl + ['key', 'revoke', '--yes', item] }}"
  loop: "{{ assent_revoked_keys }}"

- name: Add the groups
  ansible.builtin.include_tasks: run.yml
  vars:
    assent_step: Add the group {{ item }}
    assent_command: >-
      {{ assent_ctl + ['group', 'add', item] + assent_groups[item].items() | map('join', '=') | list
      }}
  loop: "{{ assent_groups | list }}"

- ansible.builtin.import_tasks: run.yml
  vars:
    assent_step: Change the settings
    assent_command: >-
      {{ assent_ctl + ['config', 'set', '--yes'] + assent_settings.items() | map('join', '=') | list
      }}
  when: assent_settings | length > 0

- name: Show whether the nodes must restart
  ansible.builtin.debug:
    msg: "{{ assent_output.summary }}"
  when: assent_settings | length > 0 and assent_result is changed

# The loop has only the names, because Ansible prints each item.
- name: Add the keys
  ansible.builtin.include_tasks: run.yml
  vars:
    assent_step: Add the key {{ item }}
    assent_command: >-
      {{ assent_ctl + ['key', 'add', '--yes', item] + assent_keys[item].grants.split() }}
    assent_secret: "{{ item }}:{{ assent_keys[item].secret }}"
  loop: "{{ assent_keys | reject('in', assent_revoked_keys) | list }}"
