# A registry with a volume on a node that has the label storage.
version: "3.8"
services:
  registry:
    image: meshd/sample:latest
    environment: {PORT: "5000", STORAGE: /var/lib/registry}
    ports: ["5005:5000"]
    volumes: ["images:/var/lib/registry"]
    deploy:
      replicas: "${SPARE-1}"
      placement: {constraints: [node.labels.storage == true]}
      restart_policy: {condition: any}
volumes:
  images: {labels: {keep: "90d"}}
