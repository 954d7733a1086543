# Runs assent_work with the secret. If assent_issuer does not accept the secret, it accepts it for
# just one more attempt. A secret that an operator has made valid keeps its limits.
- ansible.builtin.import_tasks: run.yml
  vars:
    assent_step: "{{ assent_purpose }}, unless the secret must be accepted first"
    assent_command: "{{ assent_work }}"
    assent_secret: "{{ assent_token_secret }}"
    assent_may_need_token: true

- name: Remember whether the secret must be accepted
  ansible.builtin.set_fact:
    assent_is_pending: "{{ assent_result.rc != 0 }}"
    assent_token_id: ""

- name: Use the secret
  when: assent_is_pending
  block:
    - ansible.builtin.import_tasks: run.yml
      vars:
        assent_step: Accept the secret
        assent_target: "{{ assent_issuer }}"
        assent_command: "{{ assent_token_command + assent_token_options }}"
        assent_secret: "{{ assent_token_secret }}"

    - name: Remember the token's name
      ansible.builtin.set_fact:
        assent_token_id: "{{ assent_output.id }}"

    - ansible.builtin.import_tasks: run.yml
      vars:
        assent_step: "{{ assent_purpose }}"
        assent_command: "{{ assent_work }}"
        assent_secret: "{{ assent_token_secret }}"
  always:
    - ansible.builtin.import_tasks: run.yml
      vars:
        assent_step: Revoke the secret
        assent_target: "{{ assent_issuer }}"
        assent_command: "{{ assent_token_command + ['--revoke', assent_token_id] }}"
      when: assent_token_id != ""
