# One of two stacks on a network that exists without them. The portal calls the service of the other one, tickets.
version: "3.8"
services:
  portal:
    image: meshd/sample:latest
    environment: {TICKETS: "http://tickets:8080"}
    ports: ["8081:8080"]
    networks: [company]
    deploy: {replicas: "${SPARE-1}"}
networks:
  company: {external: true}
