import { now } from "../../data/clock"
import { duration } from "../../data/format"
import { isOver, stateOf } from "../../data/tasks"
import type { Task } from "../../data/types"

const minute = 60_000
const ranges = [
  15 * minute,
  60 * minute,
  6 * 60 * minute,
  24 * 60 * minute,
  7 * 24 * 60 * minute,
  30 * 24 * 60 * minute,
]

/** useRange returns the start of the shortest usual period in which all stops of tasks are visible. */
export function useRange(tasks: ReadonlyMap<string, Task> | undefined) {
  const stops = [...(tasks?.values() ?? [])].filter(isOver).map(t => Date.parse(t.since))
  const oldest = Math.min(now.value, ...stops)
  const length = ranges.find(r => now.value - oldest < r) ?? ranges[ranges.length - 1] ?? 0
  return { start: now.value - length, title: `Last ${duration(length)}` }
}

/** Timeline draws when the tasks of a slot ran. The same is in the texts of the tasks, so screen readers skip it. */
export function Timeline({ tasks, start }: { tasks: Task[]; start: number }) {
  const place = (time: number) => Math.max(0, Math.min(100, ((time - start) / (now.value - start)) * 100))
  return (
    <span class="time-line" aria-hidden="true">
      {tasks.map(t => {
        const end = isOver(t) ? Date.parse(t.since) : now.value
        if (end < start) return null
        const from = Math.min(place(Date.parse(t.created)), 99) // a new task is visible at once
        return (
          <span
            key={t.id}
            class={stateOf(t).level}
            title={`${t.state}${t.error ? `: ${t.error}` : ""}`}
            style={{ left: `${from}%`, width: `${Math.max(place(end) - from, 0)}%` }}
          />
        )
      })}
    </span>
  )
}
