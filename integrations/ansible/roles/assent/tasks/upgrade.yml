- name: Upgrade one node
  when: inventory_hostname == assent_nodes[assent_turn]
  block:
    - name: Stop if the other node has failed
      ansible.builtin.import_tasks: require_site.yml

    - name: Drain the node
      ansible.builtin.command: assentctl -t 120 node drain

    - name: Upgrade the packages, which restarts the services
      ansible.builtin.apt:
        name: "{{ assent_packages }}"

    - name: Wait until the site is healthy
      ansible.builtin.command: assentctl -t 300 wait healthy
      changed_when: false

    # The reservation remains if no package has restarted assentd.
    - name: End the drain
      ansible.builtin.command: assentctl node resume
      changed_when: false
