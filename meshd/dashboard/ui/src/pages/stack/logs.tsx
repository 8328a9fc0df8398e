import { useState } from "preact/hooks"
import { type LogSearch, searchLogs } from "../../data/logs"
import type { Stack } from "../../data/stacks"
import { Failed, Warnings } from "../../parts/states"
import { drawn, Lines, tail, useLogs } from "../service/logs"

/** StackLogs shows the logs of all services of a stack. The nodes search them, including those of removed tasks. */
export function StackLogs({ stack }: { stack: Stack }) {
  const [search, setSearch] = useState<LogSearch>({})
  const { lines, missing, ended, error, retry } = useLogs(
    (add, signal) => searchLogs(stack.name, search, tail, add, signal),
    search,
  )
  const submit = (event: Event) => {
    event.preventDefault()
    setSearch(Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)))
  }
  const nameOf = (task: string) => (task.startsWith(`${stack.name}_`) ? task.slice(stack.name.length + 1) : task)
  return (
    <>
      <form class="filters" onSubmit={submit}>
        <input type="search" name="text" aria-label="Text in the logs" placeholder="Text to find" />
        <select name="service" aria-label="Service" onChange={e => e.currentTarget.form?.requestSubmit()}>
          <option value="">All services</option>
          {stack.services.map(s => (
            <option key={s.id}>{s.name}</option>
          ))}
        </select>
        <label class="check">
          Until <input type="datetime-local" name="until" />
        </label>
        <button type="submit">Find</button>
      </form>
      <Warnings texts={missing} />
      {error !== undefined && <Failed error={error} retry={retry} />}
      {ended && !search.until && <Failed error="The server closed the log stream." retry={retry} />}
      <Lines lines={lines.slice(-drawn)} nameOf={nameOf} empty={ended ? "No line matches." : "No lines so far."} />
      {lines.length >= tail && (
        <p class="quiet-text">These are the last lines of each task. To see earlier ones, search or set a time.</p>
      )}
    </>
  )
}
