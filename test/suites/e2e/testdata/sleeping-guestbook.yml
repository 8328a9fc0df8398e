# Additions to examples/guestbook.
services:
  web:
    ports: ["8080:8080"]
    deploy:
      labels: {mesh.idle: 1s, mesh.http.tls: "off"}
  db:
    deploy:
      labels: {mesh.idle: 1s}
