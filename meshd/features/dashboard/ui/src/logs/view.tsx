import type { ComponentChildren } from "preact"
import { useState } from "preact/hooks"
import { isTransient, messageOf } from "../data/api"
import { byName } from "../data/format"
import type { LogSearch } from "../data/logs"
import type { Stack } from "../data/stacks"
import { stateOf, titleOf, useTasks } from "../data/tasks"
import type { Service } from "../data/types"
import { Warnings } from "../parts/states"
import { route } from "../route"
import { tail, useLogs } from "./follow"
import { clock, Lines } from "./lines"

const submitForm = (e: { currentTarget: HTMLSelectElement }) => e.currentTarget.form?.requestSubmit()

export const StackLogs = ({ stack }: { stack: Stack }) => (
  <LogView of={{ stack: stack.name }} prefix={`${stack.name}_`}>
    <select name="service" aria-label="Service" onChange={submitForm}>
      <option value="">All services</option>
      {stack.services.map(s => (
        <option key={s.id}>{s.name}</option>
      ))}
    </select>
  </LogView>
)

export function ServiceLogs({ service }: { service: Service }) {
  const [task, setTask] = useState(route.value.params.get("task") ?? "")
  const tasks = [...(useTasks("service", service.id)?.values() ?? [])]
    .filter(t => t.container)
    .sort((a, b) => byName(titleOf(a), titleOf(b)) || byName(b.created, a.created))
  return (
    <LogView of={{ service: service.id, task }} prefix={service.stack ? `${service.stack}_` : ""}>
      <select aria-label="Task" value={task} onChange={e => setTask(e.currentTarget.value)}>
        <option value="">All tasks</option>
        {tasks.map(t => (
          <option key={t.id} value={t.id}>
            {titleOf(t)} · {stateOf(t).says} · created {clock(t.created)}
          </option>
        ))}
        {task && !tasks.some(t => t.id === task) && <option value={task}>Task {task.slice(0, 12)}</option>}
      </select>
    </LogView>
  )
}

/** LogView shows logs, and has the nodes search them. children are further fields of its form. */
function LogView({ of, prefix, children }: { of: LogSearch; prefix: string; children: ComponentChildren }) {
  const [fields, setFields] = useState<LogSearch>({})
  const search = { ...of, ...fields }
  const { lines, missing, ended, error } = useLogs(search)
  const submit = (event: Event) => {
    event.preventDefault()
    setFields(Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)))
  }
  const waiting = fields.text ? "No line has matched so far." : "Waiting for lines."
  const empty = error ? "No lines could be read." : ended ? "No line matches." : waiting
  return (
    <>
      <form class="filters" onSubmit={submit}>
        <input type="search" name="text" aria-label="Text in the logs" placeholder="Text to find" />
        {children}
        <label class="check">
          Until <input type="datetime-local" name="until" />
        </label>
        <button type="submit">Find</button>
      </form>
      {error !== undefined && (
        <div class="failed" role="alert">
          <p>
            {messageOf(error)} {isTransient(error) && "The page tries again by itself."}
          </p>
        </div>
      )}
      <Warnings texts={missing} />
      <Lines key={JSON.stringify(search)} lines={lines} prefix={prefix} empty={empty} />
      {lines.length >= tail && (
        <p class="quiet-text">These are the last lines of each task. To see earlier ones, search or set a time.</p>
      )}
    </>
  )
}
