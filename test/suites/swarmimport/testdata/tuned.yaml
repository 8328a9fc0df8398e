# A service that sets most of what a stack file can.
version: "3.9"
services:
  engine:
    image: meshd/sample:latest
    entrypoint: [sample]
    command: [serve]
    init: true
    stop_signal: SIGINT
    stop_grace_period: 15s
    working_dir: /tmp
    read_only: true
    tty: true
    stdin_open: true
    labels: {tier: core}
    extra_hosts: ["upstream.internal:192.0.2.10"]
    dns: [192.0.2.53]
    dns_search: [shop.internal]
    cap_add: [NET_ADMIN]
    cap_drop: [MKNOD]
    sysctls: {net.core.somaxconn: "1024"}
    ulimits: {nproc: 4096, nofile: {soft: 2048, hard: 4096}}
    logging: {driver: json-file, options: {max-size: 1m, max-file: "2"}}
    volumes:
      - {type: tmpfs, target: /scratch, tmpfs: {size: 1048576}}
    healthcheck: {test: [CMD, sample, "true"], interval: "${CHECK_EVERY-1s}", timeout: 30s, retries: 2, start_period: 10s}
    deploy:
      replicas: "${SPARE-1}"
      endpoint_mode: dnsrr
      labels: {owner: platform}
      resources:
        limits: {cpus: "0.50", memory: 64M, pids: 100}
        reservations: {cpus: "0.01", memory: 8M}
      placement:
        preferences: [{spread: node.labels.zone}]
      restart_policy: {condition: any, delay: 3s, max_attempts: 5, window: 60s}
      update_config: {parallelism: 2, delay: 1s, failure_action: rollback, monitor: 5s, max_failure_ratio: 0.25, order: start-first}
      rollback_config: {parallelism: 1, delay: 1s, failure_action: pause, monitor: 5s, max_failure_ratio: 0.5, order: stop-first}
