services:
  web:
    image: meshd/sample:latest
    environment: [VERSION]
    deploy:
      labels:
        mesh.http.host: shop.test
        mesh.http.tls: "off"
        mesh.scale: 1..3
        mesh.scale.target: requests:2
      placement: {constraints: [node.hostname==node1]}
      update_config: {parallelism: 0, monitor: 1ms}
