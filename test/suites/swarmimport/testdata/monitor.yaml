# Monitoring: an agent on every node reads /proc and /sys of the machine. A collector on a manager asks the agents.
version: "3.8"
services:
  agent:
    image: meshd/sample:latest
    command: [sample, serve]
    environment: {NODE: "{{.Node.Hostname}}"}
    volumes:
      - /proc:/host/proc:ro
      - {type: bind, source: /sys, target: /host/sys, read_only: true}
    networks: [metrics]
    deploy:
      mode: global
      resources: {limits: {memory: 64M}}
  collector:
    image: meshd/sample:latest
    configs: [{source: targets, target: /etc/collector.conf}]
    networks: [metrics]
    ports: [{target: 8080, published: 9090}]
    deploy:
      replicas: "${SPARE-1}"
      placement: {constraints: [node.role == manager]}
networks:
  metrics: {driver: overlay, driver_opts: {com.docker.network.driver.mtu: "1400"}}
configs:
  targets: {file: ./targets.conf}
