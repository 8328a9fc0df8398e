# A service with secrets for a user of its own, and a config that is a template.
version: "3.8"
services:
  login:
    image: meshd/sample:latest
    user: "65534:65534"
    hostname: "{{.Service.Name}}-{{.Task.Slot}}"
    environment: {REGION: north}
    secrets:
      - signing_key
      - {source: database_url, target: url, uid: "65534", gid: "65534", mode: 0400}
    configs:
      - {source: settings, target: /etc/login/settings.ini, uid: "65534", gid: "65534", mode: 0440}
secrets:
  signing_key: {external: true}
  database_url: {external: true, name: accounts_database_url_v2}
configs:
  settings: {file: ./settings.ini, template_driver: golang}
