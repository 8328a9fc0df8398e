# Prometheus and Grafana for a meshd cluster: docs/observing.md explains how to start them.
version: "3.8"

services:
  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=30d
    user: "0" # an existing volume may belong to root
    labels:
      mesh.api: viewer # the socket below only lets it read
    configs:
      - source: prometheus
        target: /etc/prometheus/prometheus.yml
      - source: alerts
        target: /etc/prometheus/alerts.yml
    volumes:
      - prometheus:/prometheus
      - /var/run/docker.sock:/var/run/docker.sock # meshd's API, which lists the nodes and tasks
    networks: [monitoring]
    deploy:
      placement:
        constraints: [node.role == manager]
      labels:
        mesh.port.metrics: "9090"

  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.1.0}
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana-password
    secrets: [grafana-password]
    configs:
      - source: grafana-source
        target: /etc/grafana/provisioning/datasources/meshd.yml
      - source: grafana-boards
        target: /etc/grafana/provisioning/dashboards/meshd.yml
      - source: grafana-meshd
        target: /etc/grafana/boards/meshd.json
    volumes:
      - grafana:/var/lib/grafana
    networks: [monitoring]
    ports:
      - "3000:3000"
    deploy:
      labels:
        mesh.port.metrics: "3000"

networks:
  monitoring:
    name: monitoring
    driver: overlay
    attachable: true # so that services of other stacks can join it, which Prometheus needs to read their metrics

volumes:
  prometheus:
  grafana:

secrets:
  grafana-password:
    external: true

configs:
  prometheus:
    file: prometheus.yml
  alerts:
    file: alerts.yml
  grafana-source:
    file: grafana/source.yml
  grafana-boards:
    file: grafana/boards.yml
  grafana-meshd:
    file: grafana/meshd.json
