import { covers, get } from "../../data/api"
import { byName } from "../../data/format"
import { stateOf, titleOf, useTasks } from "../../data/tasks"
import type { Service } from "../../data/types"
import { Mark, Status } from "../../parts/health"
import { useLoaded } from "../../parts/load"
import { Section } from "../../parts/page"
import { Failed, Loading } from "../../parts/states"
import { type Column, Table } from "../../parts/table"

/** Report is what a node says about the difference between what the managers want and what its kernel has. */
interface Report {
  Node: string
  Hostname: string
  Differences?: { Part: string; What: string; Want: string; Have: string }[] | null
  Ejected?: { Service: string; Task: string; Addr: string; Why: string; Seconds: number }[] | null
  Error?: string
}

/** findingsOf returns what keeps a node from reaching the tasks of a service as it should. */
function findingsOf(r: Report, service: string): string[] {
  const ejected = (r.Ejected ?? []).filter(e => e.Service === service)
  return [
    ...(r.Error ? [`The node did not respond: ${r.Error}`] : []),
    ...ejected.map(e => `${e.Task || e.Addr} gets no new connections for ${e.Seconds} s: ${e.Why}`),
    ...(r.Differences ?? []).map(d => `${d.What}: should be ${d.Want}, but is ${d.Have}`),
  ]
}

interface Row {
  report: Report
  findings: string[]
}

const columns: Column<Row>[] = [
  {
    head: "Node",
    cell: r => r.report.Hostname || r.report.Node,
    sort: (a, b) => byName(a.report.Hostname, b.report.Hostname),
  },
  {
    head: "Sees",
    cell: r => (
      <span class="status">
        <Mark level={r.findings.length > 0 ? (r.report.Error ? "error" : "warning") : "ok"} />
        <span title={r.findings.join("\n")}>{r.findings.join("; ") || "all tasks, as it should"}</span>
      </span>
    ),
    sort: (a, b) => a.findings.length - b.findings.length,
  },
]

/** Reach shows the addresses of a service's tasks, and how each node sees them. */
export const Reach = ({ service }: { service: Service }) => (
  <>
    <Section title="Addresses of the tasks">
      <Addresses id={service.id} />
    </Section>
    {covers() && <Checks service={service} />}
  </>
)

function Checks({ service }: { service: Service }) {
  const checks = useLoaded(signal => get<{ Reports: Report[] }>("mesh/net/checks", signal), [service.id])
  const rows = (checks.value?.Reports ?? [])
    .map(report => ({ report, findings: findingsOf(report, service.name) }))
    .sort((a, b) => b.findings.length - a.findings.length)
  return (
    <Section
      title="As each node sees them"
      more={
        <button type="button" onClick={checks.reload} disabled={checks.loading}>
          Check again
        </button>
      }
    >
      {checks.error ? (
        <Failed error={checks.error} retry={checks.reload} />
      ) : checks.value ? (
        <Table label="Nodes" rows={rows} columns={columns} keyOf={r => r.report.Node} />
      ) : (
        <Loading what="the responses of all nodes" />
      )}
    </Section>
  )
}

function Addresses({ id }: { id: string }) {
  const tasks = useTasks("service", id)
  if (!tasks) return <Loading what="tasks" />
  const running = [...tasks.values()].filter(t => t.state === "running" && t.addresses?.length)
  if (running.length === 0) return <p class="quiet-text">No running task has an address on a network of the cluster.</p>
  return (
    <ul class="addresses">
      {running
        .sort((a, b) => byName(a.name, b.name))
        .map(t => (
          <li key={t.id}>
            <span>
              {titleOf(t)} {stateOf(t).level !== "ok" && <Status {...stateOf(t)} />}
            </span>
            <code>{t.addresses?.join(" ")}</code>
          </li>
        ))}
    </ul>
  )
}
