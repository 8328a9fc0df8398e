# A stack with a migration, a volume and a rule. Its shell is that of the machine.
services:
  migrate:
    image: meshd/sample:latest
    command: [sh, -c, "echo 'Migrated (all)'"]
    volumes: ["/usr/bin:/bin:ro", "/usr:/usr:ro", "/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro"]
    deploy: {labels: {mesh.once: "true"}}
  db:
    image: meshd/sample:latest
    command: [sh, -c, "echo posts: $$(ls /data) end; exec sleep 100000"]
    environment: {DB_PASSWORD: hidden value of the variable}
    stop_signal: SIGKILL
    volumes: ["data:/data", "/usr/bin:/bin:ro", "/usr:/usr:ro", "/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro"]
    deploy:
      labels: {mesh.allow.from: "migrate:${BLOG_PORT:-5432}"}
      placement: {constraints: [node.hostname==node1]}
volumes:
  data:
