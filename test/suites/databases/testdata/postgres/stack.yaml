# PostgreSQL with a streaming replica. Clients on the network "postgres" write to "primary", and may read from "replica".
version: "3.8"

x-server: &server
  image: ${POSTGRES_IMAGE:-postgres:18}
  user: postgres
  init: true # process 1 would ignore a stop signal that arrives while it starts
  networks: [postgres]
  secrets: [password]
  configs: [{source: start, target: /start.sh}]
  healthcheck:
    test: [CMD, pg_isready, --quiet, --host, 127.0.0.1]
    interval: 30s
    timeout: 10s
    start_period: 10m # for recovery after a crash, and for the replica's first copy
  stop_signal: SIGINT # SIGTERM would wait for all clients to disconnect
  stop_grace_period: 2m
  deploy:
    restart_policy: {delay: 1s}

services:
  primary:
    <<: *server
    command: [sh, /start.sh]
    volumes: ["primary:/var/lib/postgresql"]
  replica:
    <<: *server
    command: [sh, /start.sh, primary]
    volumes: ["replica:/var/lib/postgresql"]

volumes:
  primary:
  replica:
networks:
  postgres: {external: true}
secrets:
  password: {external: true, name: postgres-password}
configs:
  start: {file: ./start.sh}
