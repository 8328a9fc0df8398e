services:
  web:
    image: ${IMAGE}
    ports: ["8080:8080"]
    deploy: {replicas: 3}
