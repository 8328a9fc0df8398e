// The parts of Docker's API that the page uses, for the made-up cluster.

import type { Node, Service } from "../src/data/types"
import { ago, type State } from "./cluster"

interface Spec {
  Mode?: { Replicated?: { Replicas: number } }
  TaskTemplate?: { ContainerSpec: { Image: string } }
  Availability?: Node["availability"]
}

function specOf(s: Service, image = s.image, replicas = s.wanted) {
  return {
    Name: s.name,
    Labels: s.stack ? { "com.docker.stack.namespace": s.stack } : {},
    Mode: { Replicated: { Replicas: replicas } },
    TaskTemplate: {
      ContainerSpec: {
        Image: image,
        Env: ["LOG_LEVEL=info", "DATABASE=postgres://db:5432/shop"],
        StopGracePeriod: 30e9,
      },
      Resources: { Limits: { MemoryBytes: 512e6 }, Reservations: { NanoCPUs: 25e7 } },
      Placement: { Constraints: ["node.labels.zone==zone-a"] },
      Networks: (s.networks ?? []).map(Target => ({ Target })),
      ForceUpdate: 0,
    },
    UpdateConfig: { Parallelism: 1, Delay: 10e9, Order: "start-first", FailureAction: "rollback" },
    EndpointSpec: {
      Ports: (s.ports ?? []).map(p => ({ PublishedPort: p.published, TargetPort: p.target, Protocol: p.protocol })),
    },
  }
}

/** inspect answers GET for one object, or undefined. */
export function inspect(state: State, path: string): unknown {
  const [kind = "", id = ""] = path.split("/")
  const object = state.get(`${kind.slice(0, -1)}/${id}`)
  if (!object) return undefined
  if (kind === "nodes") {
    const { availability, role, labels } = object as Node
    return { ID: id, Version: { Index: 1 }, Spec: { Availability: availability, Role: role, Labels: labels } }
  }
  const s = object as Service
  return {
    ID: id,
    Version: { Index: s.version },
    Spec: specOf(s),
    PreviousSpec: specOf(s, `${s.image.split(":")[0]}:1.1`, 2),
  }
}

/** update applies the changes that the page can make, and returns the key of the changed object. */
export function update(state: State, path: string, spec: Spec, rollback: boolean): string {
  const [kind = "", id = ""] = path.split("/")
  const key = `${kind.slice(0, -1)}/${id}`
  const object = state.get(key)
  if (kind === "nodes") state.set(key, { ...(object as Node), availability: spec.Availability ?? "active" })
  else {
    const s = object as Service
    const wanted = spec.Mode?.Replicated?.Replicas ?? s.wanted ?? 0
    const replaced = { state: rollback ? "rollback_started" : "updating", started: ago(0), updated: 0, total: wanted }
    const image = spec.TaskTemplate?.ContainerSpec.Image ?? s.image
    state.set(key, {
      ...s,
      wanted,
      image,
      version: s.version + 1,
      ...(wanted === s.wanted ? { update: replaced } : {}),
    })
  }
  return key
}

export function events(state: State): string {
  const services = [...state].filter(([key]) => key.startsWith("service/")).slice(0, 6)
  const event = (i: number, Action: string, more: object) => {
    const [key, object] = services[i % services.length] ?? ["service/x", {}]
    const { name } = object as Service
    return {
      Type: "service",
      Action,
      Actor: { ID: key.slice(8), Attributes: { name, ...more } },
      scope: "swarm",
      timeNano: (Date.now() - (60 - i * 6) * 60_000) * 1e6,
    }
  }
  if (services.length === 0) return ""
  const all = [
    event(0, "create", {}),
    event(1, "update", { "image.old": "api:2.7", "image.new": "registry.example.com/shop/api:2.8.1" }),
    event(1, "update", { "updatestate.new": "updating" }),
    event(2, "update", { "replicas.old": "2", "replicas.new": "5" }),
    event(4, "update", { "updatestate.old": "updating", "updatestate.new": "paused" }),
    event(5, "update", { "updatestate.new": "completed" }),
    {
      Type: "node",
      Action: "update",
      Actor: { ID: "n", Attributes: { name: "node5", "state.old": "ready", "state.new": "down" } },
      timeNano: (Date.now() - 6 * 60_000) * 1e6,
    },
  ]
  return all.map(e => JSON.stringify(e)).join("\n")
}
