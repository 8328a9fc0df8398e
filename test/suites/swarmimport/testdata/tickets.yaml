# The other stack on the network of portal.yaml.
version: "3.8"
services:
  tickets:
    image: meshd/sample:latest
    networks: {shared: {aliases: [helpdesk]}}
    deploy:
      replicas: "${SPARE-1}"
      labels: {team: support}
networks:
  shared: {external: true, name: company}
