import { useSignal } from "@preact/signals"
import { useEffect, useMemo } from "preact/hooks"
import { healthOf, isStale } from "./health"
import { follow, live, newCollections } from "./state"
import type { Health, Task } from "./types"

/** stateOf returns the health of a task, with its role if its service has a primary. */
export function stateOf(t: Task): Health {
  const health = isOver(t) ? t.health : healthOf(t)
  const primary = live.service.value.get(t.service ?? "")?.primary
  if (primary === undefined || health.says !== "running") return health
  return { ...health, says: `running (${primary === t.id ? "primary" : "replica"})` }
}

/** isOver reports whether a task has stopped for good. */
export const isOver = (t: Task) =>
  ["complete", "failed", "rejected", "orphaned", "shutdown", "remove"].includes(t.state)

/** titleOf returns the name of a task. Tasks of global services have the ID of a node in theirs, which users know by name. */
export function titleOf(t: Task): string {
  const node = t.node && live.node.value.get(t.node)
  return node ? t.name.replace(`.${node.id}`, ` on ${node.name}`) : t.name
}

/** Slot holds the tasks that replaced each other, the newest first. */
export interface Slot {
  name: string
  tasks: [Task, ...Task[]]
}

/** slotsOf groups tasks by their slot, or by their node if the service is global. */
export function slotsOf(tasks: Iterable<Task>): Slot[] {
  const slots = new Map<string, Slot>()
  const newestFirst = [...tasks].sort((a, b) => b.created.localeCompare(a.created))
  for (const t of newestFirst) {
    const id = `${t.service ?? t.id} ${t.slot || t.node || t.id}`
    const slot = slots.get(id)
    if (slot) slot.tasks.push(t)
    else slots.set(id, { name: titleOf(t), tasks: [t] })
  }
  return [...slots.values()]
}

/** useTasks follows the tasks of a service or of a node. It returns undefined until they have arrived. */
export function useTasks(of: "service" | "node", id: string): ReadonlyMap<string, Task> | undefined {
  const collections = useMemo(newCollections, [of, id])
  const loaded = useSignal(false)
  const lost = useSignal(false)
  useEffect(() => {
    loaded.value = false
    const stream = follow(collections, `?${of}=${encodeURIComponent(id)}`, state => {
      if (state.is === "open") loaded.value = true
      if (state.is === "open" || state.is === "lost") lost.value = state.is === "lost"
    })
    return () => stream.close()
  }, [collections])
  const tasks = collections.task.value
  return loaded.value && (!lost.value || isStale.value) ? tasks : undefined // old tasks need the page's notice
}
