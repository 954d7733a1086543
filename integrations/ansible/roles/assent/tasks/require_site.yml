- name: Require both nodes of the site
  ansible.builtin.assert:
    that:
      - assent_nodes | length == 2
      - assent_nodes is subset(ansible_play_batch)
    fail_msg: >-
      The group {{ assent_site }} must have two hosts, both must be in this batch of the play, and
      neither may have failed.
    quiet: true
