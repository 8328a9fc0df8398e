version: "3.13"
services:
  db:
    build:
      context: HERE
    container_name: xx
    image: meshd/sample:latest
    restart: always
  web:
    command:
      - serve
      - --say
      - cost $$5
    configs:
      - source: conf
    depends_on:
      - db
    deploy:
      replicas: 2
      labels:
        mesh.after: db:healthy
        mesh.publish.9090: 127.0.0.1
      resources:
        limits:
          cpus: "0.5"
          memory: "67108864"
        reservations: {}
    devices:
      - /dev/sda:/dev/disk:r
      - /dev/fuse:/dev/fuse:rwm
    environment:
      A: "1"
      B: x$$y
      FROMFILE: "1"
    env_file:
      - HERE/web.env
    extra_hosts:
      - a:1.2.3.4
    healthcheck:
      test:
        - CMD
        - sample
        - get
        - http://localhost
      interval: 5s
    image: meshd/sample:latest
    logging:
      driver: json-file
    networks:
      front:
        aliases:
          - www
        ipv4_address: 10.1.1.1
    ports:
      - mode: ingress
        target: 80
        published: 8080
        protocol: tcp
      - mode: host
        target: 90
        published: 9090
    secrets:
      - source: password
        target: /k
        mode: 256
    security_opt:
      - no-new-privileges:true
    stop_grace_period: 3s
    volumes:
      - type: volume
        source: data
        target: /data
        volume: {}
      - type: bind
        source: HERE/web.env
        target: /x
        read_only: true
      - type: tmpfs
        target: /t
        tmpfs:
          size: 67108864
networks:
  front:
    ipam:
      config:
        - subnet: 10.90.0.0/24
volumes:
  data: {}
secrets:
  password:
    environment: KEY
configs:
  conf:
    content: |
      hello latest
      $$z
x-common:
  logging:
    driver: json-file
