x-base: &base
  image: busybox
  stop_signal: SIGKILL

services:
  folded:
    <<: *base
    command: >
      sh -c "
        echo $$HOME '${FROM_SHELL}' &&
        sleep 1000; true"
  entrypoint:
    <<: *base
    entrypoint: [sh, -c, sleep 1000; true]
    command: one "" 'two words' {{three}}
    user: "1000:100"
    working_dir: /tmp
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
  no_entrypoint:
    stop_signal: SIGKILL
    build: .
    environment: [UNSET]
    entrypoint: ""
    command: [sleep, "1000"]
