import { signal } from "@preact/signals"
import { useEffect } from "preact/hooks"
import { rate } from "./format"
import { Stream } from "./stream"
import type { Activity, Edge, Load, Refusal } from "./types"

/** SeenEdge is an edge with the time at which it last had traffic. */
export interface SeenEdge extends Edge {
  seen: number
}

export const loads = signal<ReadonlyMap<string, Load>>(new Map())
export const edges = signal<readonly SeenEdge[]>([])
export const refusals = signal<readonly Refusal[]>([])

/** memory is how long an edge stays on the map after its last traffic, so that the map does not jump. */
const memory = 10 * 60_000

/** remember returns the edges of now, and those before that had traffic lately with all numbers at zero. */
export function remember(before: readonly SeenEdge[], now: Edge[], time: number): SeenEdge[] {
  const key = (e: Edge) => `${e.from} ${e.to} ${e.port ?? ""}`
  const current = new Set(now.map(key))
  const quiet = before.filter(e => !current.has(key(e)) && time - e.seen < memory)
  return [
    ...now.map(e => ({ ...e, seen: time })),
    ...quiet.map(({ from, to, port, seen }) => (port ? { from, to, port, seen } : { from, to, seen })),
  ]
}

let users = 0
let stream: Stream | undefined

/** useActivity follows the load of nodes and the traffic between services while a component is shown. */
export function useActivity() {
  useEffect(() => {
    if (users++ === 0) {
      stream = new Stream("./api/mesh/dashboard/activity", event => {
        const activity: Activity = JSON.parse(event.data)
        loads.value = new Map(Object.entries(activity.nodes ?? {}))
        edges.value = remember(edges.value, activity.edges ?? [], Date.now())
        refusals.value = activity.refusals ?? []
      })
    }
    return () => {
      if (--users === 0) stream?.close()
    }
  }, [])
}

/** rateOf returns the rate of an edge with what it counts. */
export const rateOf = (e: Edge) => rate(e.rate ?? 0, e.port ? " connections" : " requests")
