- name: Install meshd, form a cluster and deploy a stack
  hosts: managers
  become: true
  any_errors_fatal: true
  vars:
    package: meshd.deb
    image: nginxinc/nginx-unprivileged
    first: "{{ groups.managers[0] }}"
  tasks:
    - name: Install the engine, and the libraries of Ansible's modules
      ansible.builtin.apt:
        name: [docker.io, docker-cli, python3-docker, python3-jsondiff, python3-yaml]
        update_cache: true

    - name: Copy the package
      ansible.builtin.copy: {src: "{{ package }}", dest: /var/cache/meshd.deb, mode: "0644"}

    - name: Install meshd
      ansible.builtin.apt: {deb: /var/cache/meshd.deb}
      throttle: 1

    - name: Set the machine up
      ansible.builtin.command: meshctl setup --yes
      register: prepared
      changed_when: "'Nothing to change' not in prepared.stdout"

    - name: Create the cluster
      community.docker.docker_swarm: {advertise_addr: "{{ ansible_host }}"}
      when: inventory_hostname == first
      register: cluster

    - name: Join the cluster
      community.docker.docker_swarm:
        state: join
        advertise_addr: "{{ ansible_host }}"
        remote_addrs: ["{{ hostvars[first].ansible_host }}:2377"]
        join_token: "{{ hostvars[first].cluster.swarm_facts.JoinTokens.Manager }}"
      when: inventory_hostname != first

    - name: Copy the stack file
      ansible.builtin.copy: {src: stack.yaml, dest: /root/shop.yaml, mode: "0600"}
      run_once: true

    - name: Deploy the stack
      community.docker.docker_stack: {name: shop, compose: [/root/shop.yaml]}
      environment: {IMAGE: "{{ image }}"}
      run_once: true
