# etcd with three members from one service. Clients on the network "etcd" connect to etcd-1, etcd-2 and etcd-3, or to "member" for any of them.
version: "3.8"

services:
  member:
    build: .
    image: ${ETCD_IMAGE:-etcd}
    command: [sh, /member.sh, start]
    init: true # process 1 would ignore a stop signal that arrives while it starts
    stop_grace_period: 30s # its writes are on the disk, and version 3.4 may wait for ever for a member that has vanished
    hostname: "etcd-{{.Task.Slot}}"
    environment:
      ETCD_NAME: "etcd-{{.Task.Slot}}"
      ETCD_DATA_DIR: /data/etcd
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd-{{.Task.Slot}}:2379"
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd-{{.Task.Slot}}:2380"
      ETCD_INITIAL_CLUSTER: etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    networks: [etcd]
    volumes: ["data:/data"]
    configs: [{source: etcd, target: /member.sh}]
    healthcheck:
      test: [CMD, sh, /member.sh, health]
      interval: 30s
      timeout: 10s
      start_period: 10m
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
      restart_policy: {delay: 1s}
      labels:
        mesh.volume.move: "false" # a drain stops the member, instead of waiting for a spare node

  # It runs only on request, to copy keys out of a backup.
  rescue:
    build: .
    image: ${ETCD_IMAGE:-etcd}
    entrypoint: [sh, /rescue.sh]
    init: true
    networks: [etcd]
    volumes: ["rescue:/data"]
    configs: [{source: rescue, target: /rescue.sh}]
    deploy: {replicas: 0}

volumes:
  data: {name: "{{.Service.Name}}-{{.Task.Slot}}"}
  rescue:
networks:
  etcd: {external: true}
configs:
  etcd: {file: ./member.sh}
  rescue: {file: ./rescue.sh}
