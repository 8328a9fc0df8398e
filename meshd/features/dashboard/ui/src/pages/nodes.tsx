import { loads, useActivity } from "../data/activity"
import { byName, bytes, number, percent } from "../data/format"
import { healthOf, isBad, isLost, worse } from "../data/health"
import { nodes } from "../data/stacks"
import type { Load, Node } from "../data/types"
import { Status } from "../parts/health"
import { Meter } from "../parts/meter"
import { Page } from "../parts/page"
import { type Column, Table } from "../parts/table"
import { link } from "../route"
import { Filters, useFilter } from "./filters"

/** loadOf returns the figures of a node, unless they are out of date. */
export const loadOf = (n: Node): Load => (n.state === "ready" && !isLost.value && loads.value.get(n.id)) || {}

/** share returns the used share, or undefined if it is not known. */
export const share = (used: number | undefined, total: number | undefined) =>
  used === undefined || !total ? undefined : used / total

const memoryShare = (n: Node) => share(loadOf(n).memoryUsed, loadOf(n).memoryTotal)

export const roleOf = (n: Node) => (n.leader ? "leader" : n.role)

const columns: Column<Node>[] = [
  {
    head: "Name",
    cell: n => <a href={link(["nodes", n.id])}>{n.name}</a>,
    sort: (a, b) => byName(a.name, b.name),
  },
  {
    head: "Status",
    cell: n => <Status {...healthOf(n)} />,
    sort: (a, b) => worse(healthOf(a).level, healthOf(b).level),
  },
  { head: "Role", cell: roleOf, kind: "extra", sort: (a, b) => byName(roleOf(a), roleOf(b)) },
  {
    head: "Version",
    cell: n => n.version ?? "unknown",
    kind: "extra",
    sort: (a, b) => byName(a.version ?? "", b.version ?? ""),
  },
  {
    head: "CPU",
    cell: n => <Meter label={`CPU of ${n.name}`} share={loadOf(n).cpu} />,
    sort: (a, b) => (loadOf(a).cpu ?? -1) - (loadOf(b).cpu ?? -1),
  },
  {
    head: "Memory",
    cell: n => (
      <span title={`${bytes(loadOf(n).memoryUsed ?? 0)} of ${bytes(n.memory)}`}>
        <Meter label={`Memory of ${n.name}`} share={memoryShare(n)} text={percent(memoryShare(n) ?? 0)} />
      </span>
    ),
    kind: "extra",
    sort: (a, b) => (memoryShare(a) ?? -1) - (memoryShare(b) ?? -1),
  },
  {
    head: "Tasks",
    cell: n => (n.state === "ready" ? number(n.tasks ?? 0) : "–"),
    kind: "number",
    sort: (a, b) => (a.tasks ?? 0) - (b.tasks ?? 0),
  },
]

export const NodeTable = ({ rows }: { rows: readonly Node[] }) => (
  <Table cards label="Nodes" rows={rows} columns={columns} keyOf={n => n.id} />
)

const filters = {
  problems: { title: "With problems", test: (n: Node) => isBad(healthOf(n).level) },
  managers: { title: "Managers", test: (n: Node) => n.role === "manager" },
  drained: { title: "Without new tasks", test: (n: Node) => n.availability !== "active" },
}

export function Nodes() {
  useActivity()
  const { rows, ...chosen } = useFilter(nodes.value, filters)
  return (
    <Page title="Nodes">
      <Filters {...chosen} />
      <NodeTable rows={rows} />
    </Page>
  )
}
