import assert from "node:assert/strict"
import { test } from "node:test"
import { stackFileOf } from "./stackfile"
import { linesOf } from "./yaml"

const fileOf = (Image: string, Env: string[], Mode: object = { Replicated: { Replicas: 0 } }) =>
  stackFileOf(
    {
      Name: "shop_web",
      Labels: { "com.docker.stack.namespace": "shop", "mesh.http.port": "80" },
      Mode,
      TaskTemplate: {
        ContainerSpec: {
          Image,
          Env,
          Args: ["sh", "-c", "echo $HOME", ""],
          StopGracePeriod: 90e9,
          Hosts: ["10.0.0.9 db"],
          Mounts: [{ Type: "volume", Source: "data-{{.Task.Slot}}", Target: "/data" }],
          Secrets: [{ SecretID: "id", SecretName: "key", File: { Name: "key", UID: "70", GID: "0", Mode: 256 } }],
          Privileges: { CredentialSpec: null, NoNewPrivileges: false },
          Groups: ["audio"],
        },
        Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 64 << 20 }, Reservations: {} },
        Networks: [{ Target: "id1", Aliases: ["web"] }],
        ForceUpdate: 0,
      },
      UpdateConfig: { Delay: 1.5e9, Parallelism: 0, MaxFailureRatio: 0, Order: "" },
      EndpointSpec: {
        Mode: "vip",
        Ports: [{ Protocol: "tcp", TargetPort: 80, PublishedPort: 81, PublishMode: "host" }],
      },
    },
    id => `name-of-${id}`,
  )

test("a service has the keys and units of a stack file, and loses no setting", () => {
  const lines = linesOf(fileOf("nginx:2", ["A=no", "B=x=y", "C=", "D"]))
  assert.equal(
    lines.map(l => l.text).join("\n"),
    `services:
  web:
    image: nginx:2
    command: ["sh", "-c", "echo $$HOME", ""]
    environment:
      A: "no"
      B: x=y
      C: ""
      D:
    stop_grace_period: 90s
    ports:
      - target: 80
        published: 81
        mode: host
    networks:
      name-of-id1:
    volumes:
      - type: volume
        source: data-.Task.Slot
        target: /data
    secrets:
      - source: key
        uid: "70"
        mode: 0o400
    extra_hosts: ["db:10.0.0.9"]
    deploy:
      replicas: 0
      labels:
        mesh.http.port: "80"
      resources:
        limits:
          cpus: "0.5"
          memory: 64M
      update_config:
        parallelism: 0
        delay: 1500ms
    x-other:
      TaskTemplate:
        ContainerSpec:
          Groups: ["audio"]
networks:
  name-of-id1:
    external: true
volumes:
  data-.Task.Slot:
    name: "data-{{.Task.Slot}}"
secrets:
  key:
    external: true`,
  )
})

test("only what differs is marked", () => {
  const job = { ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 2 } }
  const lines = linesOf(fileOf("nginx:2", ["A=a", "B=b"], job), fileOf("nginx:1", ["A=a", "C=c"], { Global: {} }))
  const texts = (change: string) => lines.filter(l => l.change === change).map(l => l.text.trim())
  assert.deepEqual(texts("added"), ["image: nginx:2", "B: b", "mode: replicated-job", "replicas: 2"])
  assert.deepEqual(texts("removed"), ["image: nginx:1", "C: c", "mode: global"])
  assert.deepEqual(texts("inside"), ["services:", "web:", "environment:", "deploy:"])
})
