import { query, request } from "./api"
import { managerTime } from "./clock"
import { imageName } from "./format"

/** SwarmEvent is an event of Docker's API. */
export interface SwarmEvent {
  Type: string
  Action: string
  Actor: { ID: string; Attributes?: Record<string, string> }
  timeNano: number
}

export interface Change {
  /** key is the key of the object that changed. It may be gone. */
  key: string
  name: string
  /** says continues a sentence that starts with the name. */
  says: string
  time: number
  level?: "ok" | "warning" | "error"
}

/** readChanges returns what changed in the swarm since a time in milliseconds, the newest first. */
export async function readChanges(since: number, filters: object = {}, signal?: AbortSignal): Promise<Change[]> {
  const seconds = (time: number) => (time / 1000).toFixed(3)
  const until = Math.max(since, managerTime()) // the response ends when the manager's clock has reached it
  const params = { since: seconds(since), until: seconds(until), filters: { scope: ["swarm"], ...filters } }
  const response = await request(`./api/events?${query(params)}`, { signal: signal ?? null })
  const lines = (await response.text()).split("\n").filter(line => line !== "")
  return changesOf(lines.map(line => JSON.parse(line)))
}

/** The cluster completes an object within this time after a change by a user. */
const completion = 5_000

/** changesOf describes events, the newest first. It leaves out those that say nothing more than others before them. */
export function changesOf(events: SwarmEvent[]): Change[] {
  const lately = new Map<string, Change>()
  const changes = events.map(describe).filter(c => {
    const before = lately.get(c.key)
    const isRepeated = before?.says === c.says
    const isCompletion = before && c.says === unspecific && c.time - before.time < completion
    if (!isCompletion) lately.set(c.key, c)
    return !isRepeated && !isCompletion
  })
  return changes.reverse()
}

function describe(e: SwarmEvent): Change {
  const attributes = e.Actor.Attributes ?? {}
  return {
    key: `${e.Type}/${e.Actor.ID}`,
    name: attributes.name || e.Actor.ID,
    time: e.timeNano / 1e6,
    ...(e.Action === "update" ? update(e.Type, attributes) : { says: verbs[e.Action] ?? e.Action }),
    ...(e.Type === "volume" && operation(e.Action, attributes)),
  }
}

const verbs: Record<string, string> = { create: "was created", remove: "was removed", move: "moved to another node" }

const unspecific = "was changed"

type Description = Pick<Change, "says" | "level">

function update(type: string, a: Record<string, string>): Description {
  const known = type === "node" ? nodeUpdate(a) : serviceUpdate(a)
  return known ?? { says: unspecific }
}

const participles: Record<string, string> = {
  move: "moved",
  backup: "backed up",
  restore: "restored",
  import: "imported",
}

function operation(action: string, { phase }: Record<string, string>): Description {
  const done = participles[action] ?? "changed"
  if (phase === "failed") return { says: `could not be ${done}`, level: "error" }
  return phase === "done" ? { says: `was ${done}`, level: "ok" } : { says: `is being ${done}` }
}

function nodeUpdate(a: Record<string, string>): Description | undefined {
  if (a["state.new"] === "ready") return { says: "is ready", level: "ok" }
  if (a["state.new"]) return { says: `is ${a["state.new"]}`, level: "error" }
  if (a["reachability.new"] === "unreachable")
    return { says: "cannot be reached by the other managers", level: "error" }
  if (a["leader.new"] === "true") return { says: "became the leader" }
  if (a["role.new"]) return { says: `became a ${a["role.new"]}` }
  const availability = a["availability.new"]
  if (availability === "drain") return { says: "is being drained" }
  if (availability === "pause") return { says: "takes no new tasks" }
  return availability ? { says: "takes tasks again" } : undefined
}

const updateStates: Record<string, Description> = {
  updating: { says: "is being updated" },
  completed: { says: "was updated", level: "ok" },
  paused: { says: "stopped updating, because new tasks fail", level: "error" },
  rollback_started: { says: "returns to its previous version", level: "warning" },
  rollback_completed: { says: "returned to its previous version", level: "warning" },
  rollback_paused: { says: "could not return to its previous version", level: "error" },
}

function serviceUpdate(a: Record<string, string>): Description | undefined {
  if (a["image.new"]) return { says: `gets the image ${imageName(a["image.new"])}` }
  if (a["replicas.new"]) return { says: `was scaled from ${a["replicas.old"] || "?"} to ${a["replicas.new"]}` }
  return updateStates[a["updatestate.new"] ?? ""]
}
