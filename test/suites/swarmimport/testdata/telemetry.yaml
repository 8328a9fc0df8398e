# A service that receives datagrams, and has several published ports.
version: "3.8"
services:
  receiver:
    image: meshd/sample:latest
    ports:
      - "8125:9000/udp"
      - "8126:8080"
      - {target: 8080, published: 8127, protocol: tcp, mode: ingress}
    deploy: {replicas: "${SPARE-1}"}
