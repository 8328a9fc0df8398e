# Changes postgres/stack.yaml, so that the primary's volume is the only copy of the data.
version: "3.8"

services:
  replica:
    deploy: {replicas: 0}
