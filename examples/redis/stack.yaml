# Three Redis servers and three Sentinels. Clients on the network "redis" ask "sentinel" for the address of the master "main".
version: "3.8"

x-member: &member
  image: ${REDIS_IMAGE:-redis:7}
  user: redis
  networks: [redis]
  volumes: ["data:/data"]
  configs: [{source: start, target: /start.sh}]
  stop_grace_period: 2m
  deploy:
    replicas: 3
    placement: {max_replicas_per_node: 1}
    restart_policy: {delay: 1s}

services:
  server:
    <<: *member
    hostname: "redis-{{.Task.Slot}}"
    command: [sh, /start.sh, server]
    healthcheck: {test: [CMD, redis-cli, -e, ping], interval: 30s, timeout: 10s, start_period: 10m}
  sentinel:
    <<: *member
    hostname: "sentinel-{{.Task.Slot}}"
    command: [sh, /start.sh, sentinel]
    healthcheck: {test: [CMD, redis-cli, -e, -p, "26379", ping], interval: 30s, timeout: 10s}

volumes:
  data: {name: "{{.Service.Name}}-{{.Task.Slot}}"}
networks:
  redis: {external: true}
configs:
  start: {file: ./start.sh}
