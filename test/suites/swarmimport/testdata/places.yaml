# Services that may run on some nodes only: by role, platform, name and label.
version: "3.8"
services:
  console:
    image: meshd/sample:latest
    deploy:
      replicas: "${SPARE-1}"
      placement: {constraints: [node.role == manager, node.platform.os == linux, node.hostname == node1]}
  builder:
    image: meshd/sample:latest
    deploy:
      replicas: "${SPARE-1}"
      placement: {constraints: [node.role != manager, node.labels.zone == b]}
