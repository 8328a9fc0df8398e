# A shop: pages, an API that they call, and a cache. Only the pages are published.
version: "3.8"
services:
  web:
    image: meshd/sample:latest
    environment: {API: "http://api:8080", CACHE: "cache:8080"}
    ports: ["8080:8080"]
    networks: [front]
    healthcheck: {test: [CMD, sample, get, "http://127.0.0.1:8080/healthz"], interval: "${CHECK_EVERY-1s}", timeout: 30s, retries: 3}
    deploy:
      replicas: 2
      update_config: {parallelism: 1, order: start-first, failure_action: rollback}
  api:
    image: meshd/sample:latest
    environment: [CACHE=cache:8080, LOG_LEVEL=info]
    networks: {front: {aliases: [backend]}, back: {}}
    depends_on: [cache]
    deploy: {replicas: 1}
  cache:
    image: meshd/sample:latest
    networks: [back]
    deploy: {endpoint_mode: dnsrr}
networks:
  front:
  back: {internal: true}
