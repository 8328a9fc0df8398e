# A web service with all that the manual asks for an update without lost requests, and no other setting.
version: "3.8"

services:
  web:
    image: meshd/sample
    ports: ["8080:8080"]
    healthcheck:
      test: [CMD, sample, get, "127.0.0.1:8080/healthz"]
      interval: 2s
      start_period: 1m
    deploy: {replicas: 2}
