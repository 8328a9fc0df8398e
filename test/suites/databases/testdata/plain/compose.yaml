# A project as it comes from Compose: no labels, no health checks, and a proxy of its own.
x-app: &app
  image: meshd/sample
  restart: always
  stop_grace_period: 2s
services:
  front:
    <<: *app
    image: apps/proxies
    command: [nginx, -e, stderr, -c, /conf]
    configs: [{source: nginx, target: /conf}]
    ports: ["8200:80"]
    deploy: {placement: {constraints: [node.hostname == node1]}}
  app:
    <<: *app
    environment: {SAMPLE_NEEDS: "http://store:8080/ /data/order"}
    tmpfs: ["/data:size=2m"]
    deploy: {placement: {constraints: [node.role == worker]}}
  store:
    <<: *app
    deploy: {placement: {constraints: [node.hostname == node3]}}
configs:
  nginx: {file: ./nginx.conf}
