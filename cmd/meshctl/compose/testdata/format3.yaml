# Every key of the format 3.x that Swarm honours; docker's own reader takes it as it is.
version: "3.8"
services:
  web:
    image: meshd/sample:${TAG:-latest}
    cap_add: [NET_ADMIN]
    cap_drop: [MKNOD]
    command: serve --say "cost $$5"
    configs:
      - plain
      - {source: other, target: /etc/other, uid: "7", gid: "8", mode: 0440}
    deploy:
      mode: replicated
      replicas: 1
      endpoint_mode: vip
      labels: {role: front}
      placement:
        constraints: [node.role == manager]
        preferences: [{spread: node.labels.zone}]
        max_replicas_per_node: 4
      resources:
        limits: {cpus: "0.50", memory: 64M}
        reservations: {cpus: "0.1", memory: 20M}
      restart_policy: {condition: on-failure, delay: 1s, max_attempts: 3, window: 2m}
      rollback_config: {parallelism: 1, delay: 0s, failure_action: continue, monitor: 1s, max_failure_ratio: 0.5, order: stop-first}
      update_config: {parallelism: 2, delay: 1s, failure_action: rollback, monitor: 1s, max_failure_ratio: 0.1, order: start-first}
    dns: [192.0.2.53]
    dns_search: [example.org]
    entrypoint: [sample]
    env_file: ./web.env
    environment: [A=1, "B=x$$y"]
    extra_hosts: ["a:192.0.2.1"]
    healthcheck: {test: ["CMD", "sample", "get", "http://localhost:8080"], interval: 10s, timeout: 5s, retries: 3, start_period: 5s}
    hostname: "{{.Service.Name}}-{{.Task.Slot}}"
    init: true
    labels: {of: container}
    logging: {driver: json-file, options: {max-size: 1m}}
    networks:
      front: {aliases: [www]}
      outer:
    ports:
      - "18080:8080"
      - {target: 8080, published: 18081, protocol: tcp, mode: host}
    read_only: true
    secrets:
      - key
      - {source: cert, target: /etc/cert, uid: "7", gid: "8", mode: 0400}
    stdin_open: true
    stop_grace_period: 2s
    stop_signal: SIGTERM
    sysctls: {net.core.somaxconn: 1024}
    tty: true
    ulimits: {nofile: {soft: 1024, hard: 2048}, nproc: 512}
    user: "0"
    volumes:
      - data:/data
      - {type: tmpfs, target: /t, tmpfs: {size: 1048576}}
      - {type: bind, source: /etc/hostname, target: /h, read_only: true, bind: {propagation: rprivate}}
    working_dir: /
  every:
    image: meshd/sample:latest
    deploy: {mode: global}
networks:
  front:
    driver_opts: {com.docker.network.driver.mtu: "1400"}
    ipam: {config: [{subnet: 10.91.0.0/24}]}
    labels: {of: network}
  outer: {external: true, name: outside}
volumes:
  data: {labels: {of: volume}}
configs:
  plain: {file: ./web.env, labels: {of: config}}
  other: {file: ./web.env}
secrets:
  key: {file: ./web.env, labels: {of: secret}}
  cert: {file: ./web.env}
