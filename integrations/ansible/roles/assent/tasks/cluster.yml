- ansible.builtin.import_tasks: run.yml
  vars:
    assent_step: Check whether this host has joined
    assent_command: "{{ assent_ctl + ['cluster', 'join'] }}"
    assent_may_need_token: true

- name: Share that result and the address with the other node
  ansible.builtin.set_fact:
    assent_has_joined: "{{ assent_result.rc == 0 }}"
    assent_node_address: "{{ assent_address }}"

# A second cluster must not be created while the node that has the data is unreachable.
- ansible.builtin.import_tasks: require_site.yml

- name: Create the cluster
  when: inventory_hostname == assent_leader and not assent_has_joined
  block:
    - ansible.builtin.import_tasks: run.yml
      vars:
        assent_step: List the arbiter's sites
        assent_target: "{{ assent_arbiter }}"
        assent_command: "{{ assent_arbiterctl + ['status'] }}"

    - name: Require that the site is new
      ansible.builtin.assert:
        that: assent_site not in assent_output.sites | map(attribute='name')
        fail_msg: >-
          The arbiter knows the site {{ assent_site }}, but both nodes have lost its data. Restore a
          backup, or start empty after 'assent-arbiterctl remove'.
        quiet: true

    - ansible.builtin.import_tasks: run.yml
      vars:
        assent_step: Create the cluster
        assent_command: >-
          {{ assent_ctl + ['cluster', 'create', assent_site, '--address', assent_address] }}

- name: Join the cluster
  ansible.builtin.include_tasks: use_secret.yml
  vars:
    assent_purpose: Join the cluster
    assent_issuer: "{{ assent_leader }}"
    assent_token_command: "{{ assent_ctl + ['cluster', 'token'] }}"
    assent_token_options: []
    assent_token_secret: "{{ assent_join_secret }}"
    assent_work: >-
      {{ assent_ctl + ['cluster', 'join', '--from', hostvars[assent_leader].assent_node_address,
                       '--address', assent_address] }}
  when: inventory_hostname != assent_leader

- ansible.builtin.import_tasks: require_site.yml

- name: Add the arbiter
  ansible.builtin.include_tasks: use_secret.yml
  vars:
    assent_purpose: Add the arbiter
    assent_issuer: "{{ assent_arbiter }}"
    assent_token_command: "{{ assent_arbiterctl + ['token'] }}"
    # Several sites may share the secret.
    assent_token_options: [--uses, "{{ ansible_play_batch | length // 2 }}"]
    assent_token_secret: "{{ assent_arbiter_secret }}"
    assent_work: "{{ assent_ctl + ['arbiter', 'add', assent_arbiter_address] }}"
  when: inventory_hostname == assent_leader
