services:
  app: &app
    image: busybox
    command: sleep 1000
    stop_signal: SIGKILL
    env_file:
      - app.env
      - {path: raw.env, format: raw}
      - {path: missing.env, required: false}
    environment:
      FROM_SHELL:
      FROM_DOTENV:
      UNSET:
      BOTH: environment
      DEFAULT: ${UNSET:-${FROM_DOTENV}}
      ESCAPED: $$HOME
      BRACES: "{{.Title}} {{ name }}"
      PROJECT: ${COMPOSE_PROJECT_NAME}
      NUMBER: 1.50
      OVERRIDDEN: first
  chosen:
    <<: *app
    profiles: [chosen]
  other:
    <<: *app
    profiles: [other]
