x-server: &server
  image: busybox
  command: httpd -f
  stop_signal: SIGKILL
  healthcheck: {test: nc 127.0.0.1 80 </dev/null, interval: 1s}

services:
  mixed:
    <<: *server
    container_name: front
    hostname: gate
    ports: ["8081:80", "127.0.0.1:8082:80", "0.0.0.0:8083:80"]
  private:
    <<: *server
    ports:
      - {host_ip: 127.0.0.1, published: "8084", target: 80}
    networks:
      default: {ipv4_address: 172.29.0.20}
  closed:
    <<: *server
    expose: [80, 8085]
    ports: ["8086:80/udp"]
    links: ["private:database"]
    environment:
      NAMES: mixed front gate database 172.29.0.20

networks:
  default:
    driver: bridge
    ipam:
      config:
        - subnet: 172.29.0.0/24
