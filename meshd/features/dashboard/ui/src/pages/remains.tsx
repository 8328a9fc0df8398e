import { usePolled } from "../parts/load"
import { Section } from "../parts/page"
import { Pending } from "../parts/states"
import { type Column, Table } from "../parts/table"

/** Remnant is report.Remnant: something that is still on a drained node. */
interface Remnant {
  Kind: string
  Name: string
  Reason: string
}

const columns: Column<Remnant>[] = [
  { head: "Name", cell: r => r.Name },
  { head: "Kind", cell: r => r.Kind },
  { head: "State", cell: r => r.Reason },
]

/** Remains lists what a drain has yet to move, and what it leaves on the node. */
export function Remains({ id }: { id: string }) {
  const found = usePolled<{ Items: Remnant[] | null }>(`mesh/remains/${encodeURIComponent(id)}?containers=1`, 2)
  const rows = found.value?.Items
  if (found.value && !rows?.length) return null
  return (
    <Section title="Still on this node">
      {rows ? (
        <Table cards label="Still on this node" rows={rows} columns={columns} keyOf={r => r.Kind + r.Name} />
      ) : (
        <Pending of={found} what="what is left" />
      )}
    </Section>
  )
}
