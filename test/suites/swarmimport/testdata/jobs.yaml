# Jobs: one runs to its end twice, one on every node. The report waits for somebody, such as a scheduler, to scale it to 1.
version: "3.8"
services:
  migrate:
    image: meshd/sample:latest
    command: ["true"]
    deploy: {mode: replicated-job, replicas: 2}
  cleanup:
    image: meshd/sample:latest
    command: ["true"]
    deploy: {mode: global-job}
  report:
    image: meshd/sample:latest
    command: ["true"]
    deploy:
      replicas: 0
      labels: {schedule: "0 3 * * *"}
      restart_policy: {condition: none}
