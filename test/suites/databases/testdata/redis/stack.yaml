# Three Redis servers and three Sentinels. Clients on the network "redis" ask "sentinel" for the address of the master "main".
version: "3.8"

x-member: &member
  image: ${REDIS_IMAGE:-redis:7}
  user: redis
  init: true # process 1 would ignore a stop signal that arrives while it starts
  networks: [redis]
  configs: [{source: start, target: /start.sh}]
  stop_grace_period: 30s

# Each server is a service, because the name of a service also resolves while its task is down. A Sentinel that cannot resolve the name of a new master keeps
# the old one until the next failover.
x-server: &server
  <<: *member
  command: [sh, /start.sh, server]
  healthcheck: {test: [CMD, redis-cli, -e, ping], interval: 30s, timeout: 10s, start_period: 10m}
  deploy:
    restart_policy: {delay: 1s}

services:
  redis-1: {<<: *server, hostname: redis-1, volumes: ["redis-1:/data"]}
  redis-2: {<<: *server, hostname: redis-2, volumes: ["redis-2:/data"]}
  redis-3: {<<: *server, hostname: redis-3, volumes: ["redis-3:/data"]}
  sentinel:
    <<: *member
    command: [sh, /start.sh, sentinel]
    hostname: "sentinel-{{.Task.Slot}}"
    volumes: ["sentinel:/data"]
    healthcheck: {test: [CMD, redis-cli, -e, -p, "26379", ping], interval: 30s, timeout: 10s}
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
      restart_policy: {delay: 1s}

volumes:
  redis-1:
  redis-2:
  redis-3:
  sentinel: {name: "{{.Service.Name}}-{{.Task.Slot}}"}
networks:
  redis: {external: true}
configs:
  start: {file: ./start.sh}
