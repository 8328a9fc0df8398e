import { byName } from "../data/format"
import { live } from "../data/state"
import type { Address } from "../data/types"
import { Status } from "../parts/health"
import { Section } from "../parts/page"
import { type Column, Table } from "../parts/table"
import { Ago } from "../parts/time"
import { link } from "../route"

const levelOf = (a: Address) =>
  live.problem.value.get(`address/${a.name}`)?.level ?? (a.state === "active" ? "ok" : "busy")

const columns: Column<Address>[] = [
  { head: "Address", cell: a => a.name },
  { head: "State", cell: a => <Status level={levelOf(a)} says={a.state} /> },
  { head: "Node", cell: a => a.node && <a href={link(["nodes", a.node])}>{live.node.value.get(a.node)?.name}</a> },
  { head: "Standby", cell: a => a.standby?.join(", "), kind: "extra" },
  { head: "Taken", cell: a => <Ago time={a.since} />, kind: "extra" },
  { head: "Reason", cell: a => <span title={a.reason}>{a.reason}</span>, kind: "extra" },
]

/** Addresses lists the floating addresses, if there are any. */
export function Addresses() {
  const rows = [...live.address.value.values()].sort((a, b) => byName(a.name, b.name))
  if (rows.length === 0) return null
  return (
    <Section title="Floating IPs">
      <Table label="Floating IPs" rows={rows} columns={columns} keyOf={a => a.name} />
    </Section>
  )
}
