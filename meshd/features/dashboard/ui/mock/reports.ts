// Routes, paths, volumes and usage of the made-up cluster.

import type { ProxyStatus } from "../src/data/routes"
import type { Node, Service } from "../src/data/types"
import type { UsageReport } from "../src/data/usage"
import type { Peer } from "../src/pages/peers"
import type { Volume } from "../src/pages/volumes"
import { ago, random, type State, tasksOf } from "./cluster"

const servicesOf = (state: State) =>
  [...state].filter(([key]) => key.startsWith("service/")).map(([, s]) => s as Service)

export const routesOf = (state: State): ProxyStatus => ({
  Routes: servicesOf(state).flatMap(s =>
    (s.hosts ?? []).map(Host => ({
      Host,
      Path: "/",
      Service: s.id,
      ServiceName: s.name,
      Name: "",
      Certificate: "ready",
      Validity: { NotBefore: ago(30_000), NotAfter: ago(-90_000) },
      Tasks: [{ Well: true }, { Well: true }],
    })),
  ),
})

export const peersOf = (state: State, self: string | undefined): Peer[] =>
  [...state]
    .filter(([key]) => key.startsWith("node/") && key !== `node/${self}`)
    .map(([, n]) => n as Node)
    .map(n => ({
      Node: n.id,
      Hostname: n.name,
      Addr: n.addr,
      Path: "tunnel",
      State: "ok",
      RoundTrip: 400_000,
      MTU: 1500,
    }))

export const volumesOf = (state: State): Volume[] =>
  servicesOf(state)
    .filter(s => s.name.endsWith("db"))
    .flatMap(s => [
      { Name: `${s.name}-data`, NodeID: "1", Hostname: "node1", NodeState: "ready", Services: [s.name], Size: 42e8 },
      { Name: `${s.name}-old`, NodeID: "5", Hostname: "node5", NodeState: "down", Services: ["legacy"] },
      {
        Name: `${s.name}-wal`,
        NodeID: "1",
        Hostname: "node1",
        NodeState: "ready",
        Services: [s.name],
        BackedUp: ago(3_000),
        BackupProblem: "backup_failed",
      },
    ])

export function usageOf(state: State, service: string | null): UsageReport {
  const next = random(5)
  const series = (around: number) => Array.from({ length: 300 }, () => around * (0.8 + next() * 0.4))
  const usage = (ID: string, tasks: number) => {
    const [CPU, Memory] = [next() * tasks, next() * tasks * 2e8]
    return { ID, CPU, Memory, History: service ? { CPU: series(CPU), Memory: series(Memory) } : undefined }
  }
  const Services = servicesOf(state)
    .filter(s => !service || s.id === service)
    .map(s => ({
      ...usage(s.id, s.running ?? 0),
      Measured: s.running ?? 0,
      Tasks: service ? tasksOf(state, s).flatMap(t => (t.state === "running" ? usage(t.id, 1) : [])) : [],
    }))
  return { Step: 10, Services }
}
