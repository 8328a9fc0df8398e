import type { Activity, Node, Service } from "../src/data/types"
import { random, type State } from "./cluster"

const next = random(3)

const measured = (Rate: number, Errors: number, P50: number) => ({
  rate: Rate,
  failures: Rate * Errors,
  requests: { Rate, Errors, Canceled: 0, P50, P95: 3 * P50, P99: 8 * P50 },
})

export const requestsOf = (s: Service) => ({
  Requests: (s.hosts ?? [])
    .flatMap(Host => [{ Host, Path: "/" }, { Host, Path: "/cart" }, { Caller: "mailer" }])
    .map(key => ({ ...key, Service: s.name, ...measured(next() * 200, next() / 20, 0.012).requests })),
})

/** activityOf makes up the load of the nodes and the traffic within each stack: web, api, then the others. */
export function activityOf(state: State): Activity {
  const activity: Activity = { nodes: {}, edges: [] }
  const stacks = new Map<string, Service[]>()
  for (const [key, o] of state) {
    if (key.startsWith("node/")) {
      const n = o as Node
      if (n.state !== "ready") continue
      const cpu = Math.min(1, 0.1 + next() * next())
      activity.nodes[n.id] = {
        cpu,
        load1: cpu * n.cpus,
        memoryUsed: n.memory * (0.3 + next() * 0.4),
        memoryTotal: n.memory,
        diskFree: 180e9,
        diskTotal: 500e9,
      }
    }
    if (!key.startsWith("service/")) continue
    const s = o as Service
    if (s.stack) stacks.set(s.stack, [...(stacks.get(s.stack) ?? []), s])
    if (s.hosts) activity.edges.push({ from: "http", to: key, open: 3, ...measured(next() * 500, 0, 0.012) })
    const port = s.ports?.[0]?.published
    if (port)
      activity.edges.push({ from: "outside", to: key, port, open: Math.floor(next() * 400), rate: next() * 200 })
  }
  for (const [web, api, ...others] of stacks.values()) {
    if (web && api)
      activity.edges.push({
        from: `service/${web.id}`,
        to: `service/${api.id}`,
        ...measured(60 + next() * 40, next() < 0.5 ? 0.02 : 0, 0.0003),
      })
    const login = stacks.get("auth")?.[0]
    if (api && login && others.length > 1)
      activity.edges.push({ from: `service/${api.id}`, to: `service/${login.id}`, ...measured(9, 0, 0.004) })
    for (const o of others) {
      const failures = state.has(`problem/service/${o.id}`) ? 2 + next() : 0
      if (api)
        activity.edges.push({
          from: `service/${api.id}`,
          to: `service/${o.id}`,
          port: 5432,
          open: 12,
          rate: 20 + next() * 30,
          ...(failures ? { failures } : {}),
        })
    }
  }
  return activity
}
