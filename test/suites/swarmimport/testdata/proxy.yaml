# A reverse proxy on every node. It takes the node's own port, and reads its routes from a config.
version: "3.8"
services:
  proxy:
    image: meshd/sample:latest
    read_only: true
    ports:
      - {target: 8080, published: 80, protocol: tcp, mode: host}
    configs:
      - {source: routes, target: /etc/proxy/routes.conf, mode: 0444}
    deploy: {mode: global}
configs:
  routes: {file: ./routes.conf}
