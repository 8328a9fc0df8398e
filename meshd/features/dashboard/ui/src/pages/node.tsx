import { useState } from "preact/hooks"
import { NodeActions } from "../actions/node"
import { useActivity } from "../data/activity"
import { hasRole, session } from "../data/api"
import { byName, bytes, count, memory, number, percent } from "../data/format"
import { healthOf } from "../data/health"
import { live } from "../data/state"
import { isOver, stateOf, titleOf, useTasks } from "../data/tasks"
import type { Node, Task } from "../data/types"
import { Facts, Labels } from "../parts/facts"
import { Status } from "../parts/health"
import { Meter } from "../parts/meter"
import { Page, Section } from "../parts/page"
import { Loading } from "../parts/states"
import { type Column, Table } from "../parts/table"
import { Ago } from "../parts/time"
import { link } from "../route"
import { Gone } from "./gone"
import { loadOf, roleOf, share } from "./nodes"
import { Peers } from "./peers"
import { Problems } from "./problem"
import { Remains } from "./remains"

export function NodePage({ id }: { id: string }) {
  useActivity()
  const node = live.node.value.get(id)
  if (!node) return <Gone kind="node" />
  return (
    <Page
      title={node.name}
      above={<a href={link(["nodes"])}>Nodes</a>}
      facts={
        <>
          <Status {...healthOf(node)} /> · {roleOf(node)} · {node.addr}
        </>
      }
      actions={hasRole("admin") && <NodeActions node={node} />}
    >
      <Problems of={`node/${id}`} />
      {node.availability === "drain" && hasRole("admin") && <Remains id={id} />}
      <NodeLoad node={node} />
      <Section title="Tasks">
        <NodeTasks id={id} />
      </Section>
      {session.value?.stacks === undefined && live.node.value.size > 1 && <Peers id={id} />}
      <Section title="About this node">
        <Facts
          facts={{
            "Docker Engine": node.engine,
            meshd: node.version,
            System: `${node.os}, ${node.arch}`,
            Message: node.message,
            Labels: Object.keys(node.labels ?? {}).length > 0 && <Labels labels={node.labels} />,
            ID: <code>{node.id}</code>,
          }}
        />
      </Section>
    </Page>
  )
}

function NodeLoad({ node }: { node: Node }) {
  const load = loadOf(node)
  const disk = share((load.diskTotal ?? 0) - (load.diskFree ?? 0), load.diskTotal)
  const { reservedCpus = 0, reservedMemory = 0 } = node
  const meters = [
    { name: "CPU", share: load.cpu, detail: count(node.cpus, "core") },
    { name: "Memory", share: share(load.memoryUsed, load.memoryTotal), detail: memory(node.memory) },
    { name: "Disk", share: disk, detail: load.diskFree === undefined ? "" : `${bytes(load.diskFree)} free` },
    { name: "Reserved cores", share: reservedCpus / node.cpus, detail: `${number(reservedCpus)} of ${node.cpus}` },
    { name: "Reserved memory", share: reservedMemory / node.memory, detail: memory(reservedMemory) },
  ]
  return (
    <dl class="gauges">
      {meters.map(m => (
        <div key={m.name}>
          <dt>{m.name}</dt>
          <dd>
            <Meter label={m.name} share={m.share} text={m.share === undefined ? "" : percent(m.share)} />
            <small>{m.detail}</small>
          </dd>
        </div>
      ))}
      {load.error && <p class="quiet-text">Not measured: {load.error}</p>}
    </dl>
  )
}

const columns: Column<Task>[] = [
  {
    head: "Task",
    cell: t => (t.service ? <a href={link(["services", t.service])}>{titleOf(t)}</a> : t.name),
    sort: (a, b) => byName(a.name, b.name),
  },
  {
    head: "Status",
    cell: t => <Status {...stateOf(t)} />,
    sort: (a, b) => byName(stateOf(a).says, stateOf(b).says),
  },
  { head: "Since", cell: t => <Ago time={t.since} suffix="" />, sort: (a, b) => byName(b.since, a.since) },
  { head: "Message", cell: t => <span title={t.error}>{t.error}</span>, kind: "extra" },
]

function NodeTasks({ id }: { id: string }) {
  const tasks = useTasks("node", id)
  const [all, setAll] = useState(false)
  if (!tasks) return <Loading what="tasks" />
  const sorted = [...tasks.values()].sort((a, b) => byName(a.name, b.name) || byName(b.created, a.created))
  const current = sorted.filter(t => !isOver(t))
  const ended = sorted.length - current.length
  return (
    <>
      {current.length === 0 && <p class="quiet-text">No task runs here now.</p>}
      {(all || current.length > 0) && (
        <Table label="Tasks" rows={all ? sorted : current} columns={columns} keyOf={t => t.id} />
      )}
      {ended > 0 && !all && (
        <button type="button" class="quiet more" onClick={() => setAll(true)}>
          Show {count(ended, "task")} that stopped here
        </button>
      )}
    </>
  )
}
