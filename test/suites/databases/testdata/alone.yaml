# Changes postgres/stack.yaml, so that the primary's volume and its backups are the only copies of the data.
version: "3.8"

services:
  primary:
    deploy:
      labels:
        mesh.backup: "@yearly" # the first one is made at once
        mesh.volume.rate: 40MB # leaves time for a power cut
  replica:
    deploy: {replicas: 0}
