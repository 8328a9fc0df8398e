import { X } from "lucide"
import { edges, rateOf } from "../data/activity"
import { byName, count, latency, rate } from "../data/format"
import { healthOf } from "../data/health"
import { live } from "../data/state"
import { stateOf, titleOf, useTasks } from "../data/tasks"
import type { Edge, Service } from "../data/types"
import { Problems } from "../pages/problem"
import { Mark, Status } from "../parts/health"
import { Icon } from "../parts/icon"
import { Loading } from "../parts/states"
import { link } from "../route"
import { alarmOf, nameOf, Unmeasured } from "./table"

/** Inspector shows the chosen service beside the map: its tasks, their addresses and its traffic. */
export function Inspector({ id, of }: { id: string; of: string }) {
  const service = live.service.value.get(id.slice(id.indexOf("/") + 1))
  if (!service) return null
  const incoming = edges.value.filter(e => e.to === id)
  const outgoing = edges.value.filter(e => e.from === id)
  return (
    <aside class="inspector" aria-label={service.name}>
      <header>
        <h2>
          <a href={link(["services", service.id])}>{service.name}</a>
        </h2>
        <a class="button quiet" href={link(["map"], { of })} aria-label="Close">
          <Icon of={X} />
        </a>
      </header>
      <p>
        <Status {...healthOf(service)} />
      </p>
      <Problems of={id} />
      <Traffic title="From" edges={incoming} end={e => e.from} />
      <Traffic title="To" edges={outgoing} end={e => e.to} />
      <Unmeasured service={service} />
      <h3>Tasks</h3>
      <TaskList service={service} />
    </aside>
  )
}

function Traffic({ title, edges, end }: { title: string; edges: Edge[]; end: (e: Edge) => string }) {
  if (edges.length === 0) return null
  return (
    <>
      <h3>{title}</h3>
      <ul>
        {edges.map(e => (
          <li key={`${end(e)} ${e.port}`}>
            <span>
              {nameOf(end(e))}
              {e.port ? `, port ${e.port}` : ""}
            </span>
            <span>
              {rateOf(e)}
              {detailOf(e)}
              {e.failures ? <span class={alarmOf(e)}>, {rate(e.failures)} fail</span> : ""}
            </span>
          </li>
        ))}
      </ul>
    </>
  )
}

const shown = 20

function TaskList({ service }: { service: Service }) {
  const tasks = useTasks("service", service.id)
  if (!tasks) return <Loading what="tasks" />
  const current = [...tasks.values()].filter(t => t.desired === "running").sort((a, b) => byName(a.name, b.name))
  return (
    <ul>
      {current.slice(0, shown).map(t => (
        <li key={t.id}>
          <span class="status">
            <Mark level={stateOf(t).level} size={14} /> {titleOf(t)}
          </span>
          <code>{t.addresses?.[0]}</code>
        </li>
      ))}
      {current.length > shown && <li>and {count(current.length - shown, "more task")}</li>}
    </ul>
  )
}

/** detailOf returns what follows the rate of an edge. The load balancer counts requests without their latency. */
function detailOf(e: Edge): string {
  if (!e.requests) return `, ${e.open ?? 0} open`
  return e.requests.P95 ? `, p95 ${latency(e.requests.P95)}` : ""
}
