# Laid over format3.yaml.
version: "3.8"
services:
  web:
    image: other
    cap_add: [NET_ADMIN, SYS_TIME]
    command: run
    configs: [{source: plain, target: /p}]
    deploy:
      replicas: 3
      labels: {role: back, more: "1"}
      placement:
        constraints: [node.role == worker]
        preferences: [{spread: node.labels.rack}]
      resources:
        limits: {cpus: "0.70"}
        reservations: {memory: 30M}
      restart_policy: {condition: any}
      update_config: {parallelism: 0}
    dns: [192.0.2.54]
    dns_search: example.com
    entrypoint: [other]
    environment: {A: 2, C: 3}
    extra_hosts: {b: 192.0.2.2}
    healthcheck: {test: curl x, retries: 5}
    labels: [of=other]
    logging: {driver: syslog}
    networks: [outer]
    ports: ["18080:8081", "18081:8080"]
    secrets: [{source: key, target: /k}]
    sysctls: {net.core.somaxconn: 1025}
    ulimits: {nofile: 9}
    volumes: ["other:/data", "data:/more"]
volumes: {other: {}}
networks: {front: {driver_opts: {a: b}}}
