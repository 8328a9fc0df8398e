# Two stacks are made from this file. They share the network "shared".
services:
  web:
    image: meshd/sample
    hostname: ${STACK}-web
    networks: [shared, default]
    deploy:
      placement: {constraints: [node.hostname==node1]}
      labels: {mesh.http.host: "${STACK}.test", mesh.http.tls: "off", mesh.http.publish: devices}
  db:
    image: meshd/sample
    hostname: ${STACK}-db
    deploy:
      placement: {constraints: [node.hostname==node1]}
networks:
  default:
    driver_opts: {encrypted: ""}
  shared: {external: true}
