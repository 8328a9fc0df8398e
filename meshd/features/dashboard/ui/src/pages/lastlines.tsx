import { messageOf } from "../data/api"
import { lastLines } from "../data/logs"
import { useLoaded } from "../parts/load"
import { Loading } from "../parts/states"

/** LastLines shows what a task wrote before it exited. */
export function LastLines({ task, count }: { task: string; count: number }) {
  const { value: lines, error } = useLoaded(signal => lastLines(task, count, signal), [task, count])
  if (error) return <p class="quiet-text">Its logs are not available: {messageOf(error)}</p>
  if (!lines) return <Loading what="the last log lines" />
  if (lines.length === 0) return <p class="quiet-text">Its log is empty.</p>
  return (
    <div class="listing" role="group" aria-label="Last log lines">
      {lines.map(l => (
        <div key={l.id} class={l.stream}>
          {l.text}
        </div>
      ))}
    </div>
  )
}
