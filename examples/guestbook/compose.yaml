services:
  web:
    build: .
    depends_on:
      db: {condition: service_healthy}
    pre_start:
      - command: [python3, migrate.py]
    configs:
      - {source: settings, target: /etc/guestbook.ini}
    secrets: [password]
    deploy:
      replicas: 3
      labels:
        mesh.http.host: ${DOMAIN:-guestbook.internal}

  db:
    image: postgres:18
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/password
    secrets: [password]
    volumes:
      - data:/var/lib/postgresql
    stop_grace_period: 2m
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1]
      start_period: 10m

configs:
  settings: {file: settings.ini}
secrets:
  password: {external: true, name: guestbook-password}
volumes:
  data:
