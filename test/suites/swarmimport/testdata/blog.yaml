# A blog whose database has a local volume. The volume exists on one node only, so a label keeps the database there.
version: "3.8"
services:
  blog:
    image: meshd/sample:latest
    environment: {DB_HOST: db, DB_PASSWORD_FILE: /run/secrets/blog_password}
    ports: ["8090:8080"]
    secrets: [blog_password]
    deploy:
      update_config: {order: start-first}
  db:
    image: meshd/sample:latest
    environment: {PASSWORD_FILE: /run/secrets/blog_password}
    secrets: [blog_password]
    volumes: ["data:/var/lib/db"]
    deploy:
      placement: {constraints: [node.labels.disk == fast]}
      update_config: {order: stop-first}
volumes:
  data:
secrets:
  blog_password: {external: true}
