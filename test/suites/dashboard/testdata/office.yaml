# Five services that do not start, for five reasons.
services:
  wiki:
    image: meshd/sample:latest
    deploy: {placement: {constraints: [node.labels.disk==ssd]}}
  crm:
    image: 127.0.0.1:5000/shop:2
  mail:
    image: meshd/sample:latest
    ports: [{target: 9000, published: 9000, mode: host}]
  chat:
    image: meshd/sample:latest
    healthcheck: {test: [CMD, sample, get, "http://localhost:1"], interval: 1s, retries: 1}
  search:
    image: meshd/sample:latest
    command: [sample, transfer, -bytes, "50000000", "http://localhost:9"]
    deploy: {resources: {limits: {memory: 8M}}}
