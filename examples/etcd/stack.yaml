# etcd with three members from one service. Clients on the network "etcd" connect to etcd-1, etcd-2 and etcd-3, or to "member" for any of them.
version: "3.8"

services:
  member:
    image: ${ETCD_IMAGE:-etcd}
    command: [etcd]
    init: true # process 1 would ignore a stop signal that arrives while it starts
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
    healthcheck:
      # Passes once the member has joined. "endpoint health" would also restart members that have only lost the quorum.
      test: [CMD, etcdctl, endpoint, status]
      interval: 30s
      timeout: 10s
      start_period: 10m
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
      restart_policy: {delay: 1s}

volumes:
  data: {name: "{{.Service.Name}}-{{.Task.Slot}}"}
networks:
  etcd: {external: true}
