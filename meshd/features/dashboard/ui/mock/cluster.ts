// A made-up cluster for work on the page. Its objects change over time, like those of a real one.

import type { Finding, Health, Level, Network, Node, Objects, Payload, Problem, Service, Task } from "../src/data/types"

type Key = string
export type State = Map<Key, Objects[keyof Objects]>

const minute = 60_000
export const ago = (minutes: number) => new Date(Date.now() - minutes * minute).toISOString()

/** random returns a repeatable sequence of numbers from 0 to 1. */
export function random(seed: number): () => number {
  return () => {
    seed = (seed * 1_103_515_245 + 12_345) % 2_147_483_648
    return seed / 2_147_483_648
  }
}

const health = (level: Level, says: string): Health => ({ level, says })

const id = (kind: string, i: number) => `${kind}${i.toString(36).padStart(20, "0")}`

function node(i: number, managers: number): Node {
  return {
    id: id("n", i),
    name: `node${i + 1}`,
    role: i < managers ? "manager" : "worker",
    ...(i === 0 ? { leader: true } : {}),
    ...(i < managers ? { reachability: "reachable" } : {}),
    state: "ready",
    health: health("ok", "ready"),
    availability: "active",
    addr: `10.0.${i >> 8}.${i & 255}`,
    engine: "28.5.2",
    version: "1.4.0",
    os: "linux",
    arch: "amd64",
    cpus: 8,
    memory: 32e9,
    reservedCpus: 2,
    reservedMemory: 8e9,
    tasks: 0,
    labels: { zone: `zone-${"abc"[i % 3]}` },
  }
}

function service(i: number, name: string, more: Partial<Service> = {}): Service {
  const wanted = more.wanted ?? 2
  return {
    id: id("s", i),
    name,
    image: `${name.replace(/^.*_/, "")}:1.2`,
    health: more.sleeping ? health("idle", "sleeping") : health("ok", "running"),
    mode: "replicated",
    wanted,
    running: wanted,
    updatedAt: ago(120),
    version: 10,
    ...more,
  }
}

const network = (i: number, name: string, more: Partial<Network> = {}): Network => ({
  id: id("w", i),
  name,
  driver: "overlay",
  subnets: [`10.${(i % 200) + 10}.0.0/24`],
  tasks: 4,
  ...more,
})

const payload = (i: number, name: string): Payload => ({ id: id("p", i), name, created: ago(9000) })

const http = (published: number) => [{ published, target: 80, protocol: "tcp", mode: "ingress" }]

/** addAll stores objects of one kind by their keys. */
function addAll(state: State, kind: string, objects: (Objects[keyof Objects] & { id: string })[]) {
  for (const o of objects) state.set(`${kind}/${o.id}`, o)
}

const cluster = (managers: number) => ({
  id: "c",
  name: "production",
  version: "1.4.0",
  managers,
  managersReachable: managers,
  leader: id("n", 0),
  created: ago(90_000),
})

export function empty(): State {
  const state: State = new Map()
  state.set("cluster", cluster(1)).set("headline", health("ok", "Everything is all right"))
  addAll(state, "node", [node(0, 1)])
  addAll(state, "network", [network(0, "ingress", { ingress: true, tasks: 0 })])
  return state
}

export function small(): State {
  const state: State = new Map()
  const nodes = Array.from({ length: 5 }, (_, i) => node(i, 3))
  Object.assign(nodes[3] ?? {}, { availability: "drain", health: health("idle", "drained") })
  Object.assign(nodes[4] ?? {}, { state: "down", message: "heartbeat failure" })
  const [front, back, jobs] = [id("w", 1), id("w", 2), id("w", 3)]
  state.set("cluster", cluster(3)).set("stack/shop", health("error", "1 service with problems"))
  addAll(state, "node", nodes)
  addAll(state, "network", [
    network(0, "ingress", { ingress: true }),
    network(1, "shop_front", { stack: "shop" }),
    network(2, "shop_back", { stack: "shop", encrypted: true, internal: true }),
    network(3, "jobs", { attachable: true }),
  ])
  state.set("address/192.0.2.10", {
    name: "192.0.2.10",
    state: "active",
    node: id("n", 1),
    standby: ["node1", "node3"],
    since: ago(40),
  })
  addAll(state, "secret", [{ ...payload(1, "shop_db-password"), stack: "shop" }, payload(2, "smtp-key")])
  addAll(state, "config", [{ ...payload(3, "shop_nginx.conf"), stack: "shop" }])
  addAll(state, "service", [
    service(1, "shop_web", {
      stack: "shop",
      wanted: 3,
      hosts: ["shop.example.com"],
      ports: http(443),
      networks: [front],
      configs: [id("p", 3)],
    }),
    service(2, "shop_api", {
      stack: "shop",
      wanted: 6,
      running: 6,
      networks: [front, back],
      image: "registry.example.com/shop/api:2.8.1",
      update: { state: "updating", message: "update in progress", started: ago(2), updated: 2, total: 6 },
    }),
    service(3, "shop_db", { stack: "shop", wanted: 1, networks: [back], image: "postgres:16", secrets: [id("p", 1)] }),
    service(4, "shop_cache", { stack: "shop", wanted: 2, networks: [back], image: "redis:7" }),
    service(5, "shop_search", {
      stack: "shop",
      wanted: 2,
      running: 0,
      networks: [back],
      image: "registry.example.com/shop/search:4.0",
    }),
    service(6, "mailer", { wanted: 2, running: 1, networks: [back, jobs], secrets: [id("p", 2)] }),
    service(7, "report", {
      mode: "replicated-job",
      wanted: 4,
      running: 1,
      completed: 3,
      schedule: "0 3 * * *",
      networks: [jobs],
    }),
    service(8, "node-exporter", {
      mode: "global",
      wanted: 4,
      running: 4,
      ports: [{ published: 9100, target: 9100, protocol: "tcp", mode: "host" }],
    }),
    service(9, '<b>markup</b> & "quotes"', { wanted: 0, running: 0 }),
    service(10, "wiki", { wanted: 1, running: 0, sleeping: true }),
  ])
  const problems: Made[] = [
    {
      about: `service/${id("s", 5)}`,
      level: "error",
      since: ago(14),
      task: id("t", 501),
      says: "The image registry.example.com/shop/search:4.0 does not exist in its registry, or not for the processor of node node1.",
      advice: "Check its name and tag: `docker service update --image NAME:TAG shop_search`",
    },
    {
      about: `node/${id("n", 4)}`,
      level: "error",
      since: ago(6),
      says: "The node is down: the managers hear nothing from it.",
      advice:
        "Check that the machine runs and reaches the managers, and `systemctl status meshd` there. If it is gone for good: `docker node rm node5`",
    },
    {
      about: `service/${id("s", 6)}`,
      level: "warning",
      since: ago(31),
      task: id("t", 601),
      says: "No node can run the task: Insufficient resources on 3 nodes.",
      advice: "Add a node, or reserve less: `docker service update --reserve-memory … --reserve-cpu … mailer`",
    },
  ]
  for (const p of problems) addProblem(state, p)
  return state
}

/** medium returns the small cluster with more stacks, and 23 services. */
export function medium(): State {
  const state = small()
  const stacks = {
    blog: "web api db cache",
    billing: "web invoices db queue",
    auth: "login tokens db",
    metrics: "grafana prometheus",
  }
  for (const [stack, names] of Object.entries(stacks)) {
    const all = names
      .split(" ")
      .map((name, i) =>
        service(state.size + i, `${stack}_${name}`, { stack, hosts: i ? undefined : [`${stack}.example.com`] }),
      )
    addAll(state, "service", all)
  }
  return state
}

export function large(nodes = 1000, services = 5000): State {
  const next = random(7)
  const state: State = new Map()
  state.set("cluster", cluster(5))
  addAll(
    state,
    "node",
    Array.from({ length: nodes }, (_, i) => node(i, 5)),
  )
  addAll(
    state,
    "network",
    Array.from({ length: 200 }, (_, i) => network(i, `stack${i}_net`, { stack: `stack${i}` })),
  )
  const names = ["web", "api", "db", "cache", "worker", "mail", "search", "auth"]
  addAll(
    state,
    "service",
    Array.from({ length: services }, (_, i) => {
      const stack = `stack${i % 200}`
      const name = names[Math.floor(i / 200) % names.length]
      const ports = i < 200 ? http(10_000 + i) : []
      return service(i, `${stack}_${name}${i >= 1600 ? Math.floor(i / 1600) : ""}`, {
        stack,
        ports,
        wanted: 20,
        running: 20,
        networks: [id("w", i % 200)],
      })
    }),
  )
  for (let i = 0; i < 40; i++) {
    const about = `service/${id("s", Math.floor(next() * services))}`
    addProblem(state, {
      about,
      level: i % 3 ? "warning" : "error",
      since: ago(i * 7),
      says: "The program exits with code 1. This has happened 4 times in the last 10 minutes.",
      advice: "Read more of its logs: `docker service logs --tail 50 web`",
    })
  }
  return state
}

/** tasksOf makes up the tasks of a service, with those that ran before. */
export function tasksOf(state: State, s: Service): Task[] {
  const nodes = [...state.values()].filter(
    (o): o is Node => "availability" in o && o.state === "ready" && o.availability === "active",
  )
  const broken = state.has(`problem/service/${s.id}`)
  const number = Number.parseInt(s.id.slice(-6), 36)
  return Array.from({ length: s.wanted ?? 0 }, (_, i) => i + 1).flatMap(slot => {
    const where = nodes[(number + slot) % nodes.length]
    const common = {
      service: s.id,
      slot,
      name: `${s.name}.${slot}`,
      image: s.image,
      desired: "running",
      version: 2,
      ...(where ? { node: where.id } : {}),
    }
    const taskID = (n: number) => id("t", number * 100 + slot * 10 + n)
    const running: Task = {
      ...common,
      id: taskID(0),
      state: "running",
      health: health("ok", "running"),
      since: ago(40 - slot),
      created: ago(41 - slot),
      container: "4f1c2a",
      addresses: [`10.11.0.${slot + 4}`],
    }
    const old: Task = {
      ...common,
      id: taskID(1),
      state: "shutdown",
      health: health("idle", "shutdown"),
      desired: "shutdown",
      since: ago(41 - slot),
      created: ago(300),
      container: "77ab01",
    }
    if (slot <= (s.running ?? 0)) return [running, old]
    if (s.sleeping)
      return [{ ...running, state: "sleeping", health: health("idle", "sleeping"), desired: "ready" }, old]
    if (!broken)
      return [
        { ...running, state: "starting", health: health("busy", "starting"), since: ago(0.2), created: ago(0.3) },
        old,
      ]
    if (s.name === "mailer") {
      const { node: _, ...placeless } = common
      return [
        {
          ...placeless,
          id: taskID(0),
          state: "pending",
          health: health("warning", "pending"),
          since: ago(31),
          created: ago(31),
          error: "no suitable node: 3 nodes have too little free memory",
        },
      ]
    }
    return [0, 1, 2, 3].map(
      (n): Task => ({
        ...common,
        id: taskID(n),
        state: "rejected",
        health: health("error", "rejected"),
        desired: n ? "shutdown" : "running",
        since: ago(n * 3 + 1),
        created: ago(n * 3 + 1.6),
        error: `No such image: ${s.image}`,
      }),
    )
  })
}

type Made = Omit<Finding, "id">

/** addProblem adds an entry to the list, and marks the objects that it affects. */
export function addProblem(state: State, p: Made): State {
  const id = state.size.toString(16).padStart(12, "0")
  const { name, stack } = (state.get(p.about) ?? {}) as Service
  for (const e of p.level === "note" ? [] : [p as Problem, ...(p.effects ?? [])]) {
    const object = state.get(e.about) as Service | Node | undefined
    if (object?.health) object.health = health(e.level, object.health.says === "ready" ? "down" : "degraded")
    state.set(`problem/${e.about}`, e)
  }
  state.set(`finding/${id}`, { ...p, id, name, ...(stack && { stack }) })
  const open = [...state.keys()].filter(key => key.startsWith("finding/")).length
  return state.set("headline", health("error", `${open} problems to look at`))
}
