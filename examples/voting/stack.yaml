# The voting app: vote ► redis ► worker ► db ► result. What keeps data stays on the node with the label data=here; the rest may run anywhere.
version: "3.8"
services:
  vote:
    image: ${REGISTRY-}voting/app:latest
    command: [vote]
    ports: ["5000:80"]
    networks: [front]
    deploy:
      labels: {mesh.http.host: "vote.${DOMAIN:-voting.internal}"}
      replicas: 2
      restart_policy: {condition: any, delay: 1s}
  redis:
    image: ${REGISTRY-}voting/redis:latest
    networks: [front]
    deploy:
      placement: {constraints: [node.labels.data == here]}
      restart_policy: {condition: any, delay: 1s}
  worker:
    image: ${REGISTRY-}voting/app:latest
    command: [worker]
    networks: [front, back]
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    deploy:
      restart_policy: {condition: any, delay: 1s}
  db:
    image: ${REGISTRY-}voting/postgres:latest
    networks: [back]
    volumes: ["data:/var/lib/postgresql"]
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    deploy:
      placement: {constraints: [node.labels.data == here]}
      restart_policy: {condition: any, delay: 1s}
  result:
    image: ${REGISTRY-}voting/app:latest
    command: [result]
    ports: ["5001:80"]
    networks: [back]
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    deploy:
      labels: {mesh.http.host: "result.${DOMAIN:-voting.internal}"}
      restart_policy: {condition: any, delay: 1s}
networks:
  front:
  back:
volumes:
  data:
secrets:
  password: {external: true, name: voting-password}
