# A queue and its workers. A worker gets time to finish its work before it ends.
version: "3.8"
services:
  queue:
    image: meshd/sample:latest
    networks: {default: {aliases: [jobs]}}
    deploy: {replicas: "${SPARE-1}"}
  worker:
    image: meshd/sample:latest
    command: [sample, sleep]
    environment: {QUEUE: "jobs:8080", NAME: "worker-{{.Task.Slot}}"}
    stop_grace_period: 30s
    deploy:
      replicas: "${SPARE-2}"
      placement: {preferences: [{spread: node.labels.zone}], max_replicas_per_node: 2}
      restart_policy: {condition: on-failure, delay: 2s, max_attempts: 10, window: 2m}
