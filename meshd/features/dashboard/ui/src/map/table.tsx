import { edges, rateOf, refusals } from "../data/activity"
import { byName, finePercent, latency, number, rate } from "../data/format"
import { networkName, services } from "../data/stacks"
import { live, splitKey } from "../data/state"
import type { Edge, Refusal, Service } from "../data/types"
import { portsOf } from "../pages/services"
import { Section } from "../parts/page"
import { type Column, Table } from "../parts/table"
import { link, linkTo } from "../route"
import { isIn } from "./graph"

/** nameOf returns the name of one end of an edge. */
export function nameOf(end: string): string {
  const [kind, id] = splitKey(end)
  if (kind === "service") return live.service.value.get(id)?.name ?? id
  if (kind === "node") return `programs on ${live.node.value.get(id)?.name ?? id}`
  if (end === "http") return "requests by host name"
  return end === "outside" ? "outside" : "other containers"
}

/** alarmOf returns the class for the failures of an edge. They are red only if the list of problems names its service. */
export const alarmOf = (e: Edge) => (live.problem.value.has(e.to) ? "error" : "")

const End = ({ id }: { id: string }) =>
  id.startsWith("service/") ? <a href={linkTo(id)}>{nameOf(id)}</a> : <span>{nameOf(id)}</span>

/** Unmeasured says which connections no figure includes. service is the one that the page is about, if any. */
export const Unmeasured = ({ service }: { service?: Service }) => (
  <p class="quiet-text">
    {service?.unbalanced
      ? "Connections to this service are not measured, since its name leads straight to its tasks (dnsrr)."
      : "Connections straight to tasks, by tasks.NAME or with dnsrr, are not measured."}
  </p>
)

export const traffic: Column<Edge>[] = [
  { head: "From", cell: e => <End id={e.from} />, sort: (a, b) => byName(nameOf(a.from), nameOf(b.from)) },
  { head: "To", cell: e => <End id={e.to} />, sort: (a, b) => byName(nameOf(a.to), nameOf(b.to)) },
  { head: "Port", cell: e => e.port ?? "", kind: "number extra", sort: (a, b) => (a.port ?? 0) - (b.port ?? 0) },
  { head: "Open", cell: e => number(e.open ?? 0), kind: "number", sort: (a, b) => (a.open ?? 0) - (b.open ?? 0) },
  { head: "New", cell: rateOf, kind: "number", sort: (a, b) => (a.rate ?? 0) - (b.rate ?? 0) },
  {
    head: "Failing",
    cell: e => (e.failures ? <span class={alarmOf(e)}>{rate(e.failures)}</span> : "–"),
    kind: "number",
    sort: (a, b) => (a.failures ?? 0) - (b.failures ?? 0),
  },
]

const Networks = ({ service }: { service: Service }) =>
  (service.networks ?? []).map((id, i) => (
    <span key={id}>
      {i > 0 && ", "}
      <a href={link(["networks", id])}>{networkName(id)}</a>
    </span>
  ))

const members: Column<Service>[] = [
  {
    head: "Service",
    cell: s => <a href={link(["services", s.id])}>{s.name}</a>,
    sort: (a, b) => byName(a.name, b.name),
  },
  { head: "Published", cell: portsOf, sort: (a, b) => byName(portsOf(a), portsOf(b)) },
  { head: "Networks", cell: s => <Networks service={s} /> },
]

const refused: Column<Refusal>[] = [
  { head: "From", cell: r => r.source, sort: (a, b) => byName(a.source, b.source) },
  { head: "To", cell: r => r.destination, sort: (a, b) => byName(a.destination, b.destination) },
  { head: "Port", cell: r => r.port },
  { head: "Reason", cell: r => r.reason, kind: "extra" },
  { head: "Total", cell: r => number(r.count), kind: "number", sort: (a, b) => a.count - b.count },
]

/** chosen returns the rows of the chosen service, or else of the group that is shown. */
function chosen<T extends { from: string; to: string }>(rows: readonly T[], of: string, at: string): T[] {
  const members = services.value.filter(s => of && isIn(s, of)).map(s => `service/${s.id}`)
  const ids = new Set(at.startsWith("service/") ? [at] : members)
  return rows.filter(r => (!of && ids.size === 0) || ids.has(r.from) || ids.has(r.to))
}

function figure(head: keyof NonNullable<Edge["requests"]>, format: (n: number) => string): Column<Edge> {
  const value = (e: Edge) => e.requests?.[head] ?? 0
  const cell = (e: Edge) => <span class={head === "Errors" && value(e) > 0 ? alarmOf(e) : ""}>{format(value(e))}</span>
  return { head, cell, kind: "number", sort: (a, b) => value(a) - value(b) }
}

export const figures = [
  figure("Rate", n => rate(n, " requests")),
  figure("Errors", finePercent),
  figure("Canceled", finePercent),
  figure("P50", latency),
  figure("P95", latency),
  figure("P99", latency),
]

const requests = [...traffic.slice(0, 2), ...figures]

/** RequestTable lists what the proxies have measured. */
export function RequestTable({ of, at }: { of: string; at: string }) {
  const rows = chosen(edges.value, of, at).filter(e => e.requests)
  if (rows.length === 0) return null
  return (
    <Section title="Requests in the last minute">
      <Table cards label="Requests" rows={rows} columns={requests} keyOf={e => `${e.from} ${e.to}`} />
    </Section>
  )
}

/** RefusalTable lists the refusals of network policy. */
export function RefusalTable({ of, at }: { of: string; at: string }) {
  const rows = chosen(refusals.value, of, at)
  if (rows.length === 0) return null
  return (
    <Section title="Refused by policy in the last ten minutes">
      <Table
        cards
        label="Refused by policy"
        rows={rows}
        columns={refused}
        keyOf={r => JSON.stringify({ ...r, count: 0 })}
      />
    </Section>
  )
}

/** TrafficTable has everything that the map shows. */
export function TrafficTable({ of }: { of: string }) {
  const shown = of ? services.value.filter(s => isIn(s, of)) : services.value
  const ids = new Set(shown.map(s => `service/${s.id}`))
  const rows = edges.value.filter(e => ids.has(e.from) || ids.has(e.to))
  return (
    <>
      <Section title="Traffic">
        {rows.length > 0 ? (
          <Table cards label="Traffic" rows={rows} columns={traffic} keyOf={e => `${e.from} ${e.to} ${e.port}`} />
        ) : (
          <p class="quiet-text">No measured connections now.</p>
        )}
      </Section>
      <Section title="Networks and published ports">
        <Table cards label="Networks and published ports" rows={shown} columns={members} keyOf={s => s.id} />
      </Section>
    </>
  )
}
