import { batch, computed, type Signal, signal } from "@preact/signals"
import { setManagerTime } from "./clock"
import type { ServerEvent } from "./sse"
import { Stream, type StreamState } from "./stream"
import type { Kind, Objects } from "./types"

export type Collection<K extends Kind> = ReadonlyMap<string, Objects[K]>
type Collections = { [K in Kind]: Signal<Collection<K>> }

/** Message is the data of the events "state" and "change". */
interface Message {
  objects?: Record<string, unknown>
  gone?: string[]
  time?: number
}

export function newCollections(): Collections {
  const empty = <K extends Kind>(): Signal<Collection<K>> => signal<Collection<K>>(new Map())
  return {
    cluster: empty(),
    node: empty(),
    service: empty(),
    network: empty(),
    address: empty(),
    secret: empty(),
    config: empty(),
    problem: empty(),
    finding: empty(),
    task: empty(),
    stack: empty(),
    headline: empty(),
  }
}

/** splitKey returns the kind and the ID of a key. The ID of a problem is the key of another object, and the cluster has none. */
export function splitKey(key: string): [kind: string, id: string] {
  const [kind = ""] = key.split("/", 1)
  return [kind, key.slice(kind.length + 1)]
}

/**
 * apply changes the collections as an event says. A collection without changes keeps its value, and objects
 * without changes stay the same, so that only what shows them is drawn again.
 */
export function apply(to: Collections, type: string, { objects = {}, gone = [] }: Message) {
  const next = new Map<string, Map<string, unknown>>()
  const collection = (kind: string) => {
    const known = next.get(kind)
    if (known || !(kind in to)) return known
    const copy = new Map<string, unknown>(type === "state" ? [] : to[kind as Kind].value)
    next.set(kind, copy)
    return copy
  }
  if (type === "state") for (const kind of Object.keys(to)) collection(kind)
  for (const key of gone) {
    const [kind, id] = splitKey(key)
    collection(kind)?.delete(id)
  }
  for (const [key, object] of Object.entries(objects)) {
    const [kind, id] = splitKey(key)
    collection(kind)?.set(id, object)
  }
  batch(() => {
    for (const [kind, values] of next) (to[kind as Kind] as Signal<ReadonlyMap<string, unknown>>).value = values
  })
}

/** follow keeps collections up to date with a topic of the server until the stream is closed. */
export function follow(to: Collections, topic = "", onState?: (state: StreamState) => void): Stream {
  const onEvent = ({ type, data }: ServerEvent) => {
    if (type !== "state" && type !== "change") return
    const message: Message = JSON.parse(data)
    if (message.time && to === live) setManagerTime(message.time)
    apply(to, type, message)
  }
  return new Stream(`./api/mesh/dashboard/live${topic}`, onEvent, onState)
}

/** live holds everything but tasks, which pages follow when they need them. */
export const live = newCollections()
export const connection = signal<StreamState>({ is: "connecting" })

/** cluster is undefined until the state has arrived. */
export const cluster = computed(() => live.cluster.value.values().next().value)

let stream: Stream | undefined

export function followCluster() {
  stream = follow(live, "", state => {
    connection.value = state
  })
}

export function leaveCluster() {
  stream?.close()
  apply(live, "state", {})
}

export const retryNow = () => stream?.retry()
