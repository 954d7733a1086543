# Runs assent_command on assent_target, by default on this host, and passes it assent_secret if
# that is defined. The failure is a separate task, because no_log would hide its reason.
- name: "{{ assent_step }}"
  ansible.builtin.command:
    argv: "{{ (assent_with_secret if assent_secret is defined else []) + assent_command }}"
    stdin: "{{ assent_secret | default(omit) }}"
  delegate_to: "{{ assent_target | default(inventory_hostname) }}"
  no_log: "{{ assent_secret is defined }}"
  register: assent_result
  changed_when: assent_output.changed | default(false)
  failed_when: false

- name: Stop if the command has failed
  ansible.builtin.fail:
    msg: "{{ assent_step }}: {{ assent_result.stderr | default(assent_result.msg, true) }}"
  when:
    - assent_result.rc | default(1) != 0
    - not (assent_may_need_token | default(false) and assent_needs_token)
