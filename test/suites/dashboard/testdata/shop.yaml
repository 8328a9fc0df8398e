# An application with traffic between its services.
services:
  web:
    image: meshd/sample:latest
    networks: [front]
    ports: ["8080:8080"]
    configs: [theme]
    labels: {about: "<b>the</b> & shop"}
    deploy:
      replicas: 3
      update_config: {monitor: 1ms}
      labels: {mesh.http.host: shop.example.com, mesh.http.tls: optional}
  api:
    image: meshd/sample:latest
    networks: [front, back]
    secrets: [password]
    deploy: {replicas: 2}
  db:
    image: meshd/sample:latest
    networks: [back]
  orders:
    image: meshd/sample:latest
    networks: [front, back]
    command: [sample, probe, -every, 50ms, "http://api:8080"]
  reports:
    image: meshd/sample:latest
    networks: [back]
    command: [sample, probe, -every, 200ms, "http://db:8080"]
    volumes: ["archive:/archive"]
    deploy: {placement: {constraints: [node.hostname==node1]}}
  # Its shell and its programs are those of the machine. What it says is no markup.
  console:
    image: meshd/sample:latest
    networks: [front]
    command: [sh, -c, "echo '<img src=x onerror=alert(1)> &amp; text'; exec sleep 100000"]
    stop_grace_period: 1s
    volumes: ["/usr:/usr:ro", "/usr/bin:/bin:ro", "/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro"]
networks:
  front:
  back:
volumes:
  archive:
configs:
  theme: {content: "hidden value of the config"}
secrets:
  password: {environment: SHOP_PASSWORD}
