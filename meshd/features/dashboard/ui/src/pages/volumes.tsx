import { useState } from "preact/hooks"
import { get, hasRole } from "../data/api"
import type { Backup } from "../data/backups"
import { byName, bytes } from "../data/format"
import { type Stack, services } from "../data/stacks"
import type { Health } from "../data/types"
import { Status } from "../parts/health"
import { useLoaded, usePolled } from "../parts/load"
import { Page } from "../parts/page"
import { Empty, Failed, Pending } from "../parts/states"
import { type Column, Table } from "../parts/table"
import { Ago } from "../parts/time"
import { link } from "../route"
import { Filters, useFilter } from "./filters"

/** Volume is a named volume on one node, as /mesh/volumes lists it. */
export interface Volume {
  Name: string
  NodeID: string
  Hostname: string
  NodeState: string
  Services?: string[] | null
  Remote?: boolean
  Released?: boolean
  Invalid?: boolean
  Missing?: boolean
  Operation?: string
  /** Others are nodes with a separate volume of the same name. */
  Others?: string[] | null
  Size?: number
  BackedUp?: string
  /** BackupProblem is a word such as backup_failed. */
  BackupProblem?: string
}

const keyOf = (v: Volume) => `${v.NodeID} ${v.Name}`

function healthOf(v: Volume): Health {
  if (v.Missing) return { level: "error", says: "missing" }
  if (v.Released) return { level: "idle", says: "released" }
  if (v.Invalid) return { level: "idle", says: "not the valid copy" }
  if (v.Remote) return { level: "ok", says: "remote storage" }
  if (v.NodeState !== "ready") return { level: "error", says: `node ${v.NodeState}` }
  if (v.BackupProblem) return { level: "warning", says: v.BackupProblem.replace("_", " ") }
  return { level: "ok", says: v.Operation ? `${v.Operation} in progress` : "available" }
}

const Users = ({ volume }: { volume: Volume }) =>
  (volume.Services ?? []).map((name, i) => {
    const service = services.value.find(s => s.name === name)
    return (
      <span key={name} title={name}>
        {i > 0 && ", "}
        {service ? <a href={link(["services", service.id])}>{name}</a> : `${name} (removed)`}
      </span>
    )
  })

const columns: Column<Volume>[] = [
  {
    head: "Name",
    cell: v => (
      <a href={link(["volumes", v.Name])} title={v.Name}>
        {v.Name}
      </a>
    ),
    sort: (a, b) => byName(a.Name, b.Name),
  },
  {
    head: "Node",
    cell: v => (v.NodeState === "removed" ? v.Hostname : <a href={link(["nodes", v.NodeID])}>{v.Hostname}</a>),
    sort: (a, b) => byName(a.Hostname, b.Hostname),
  },
  {
    head: "Status",
    cell: v => <Status {...healthOf(v)} />,
    sort: (a, b) => byName(healthOf(a).says, healthOf(b).says),
  },
  { head: "Services", cell: v => <Users volume={v} />, kind: "extra" },
  {
    head: "Size",
    cell: v => (v.Size === undefined ? "–" : bytes(v.Size)),
    kind: "number",
    sort: (a, b) => (a.Size ?? -1) - (b.Size ?? -1),
  },
  {
    head: "Newest backup",
    cell: v => (v.BackedUp ? <Ago time={v.BackedUp} /> : "none"),
    sort: (a, b) => new Date(a.BackedUp ?? 0).getTime() - new Date(b.BackedUp ?? 0).getTime(),
  },
  { head: "Same name on", cell: v => <span title={v.Others?.join(", ")}>{v.Others?.join(", ")}</span>, kind: "extra" },
]

/** Volumes shows the named volumes of all nodes. It measures them only on request, because that reads all their directories. */
export function Volumes() {
  const found = usePolled<Volume[]>("mesh/volumes", 5)
  const { value } = found
  const [clicks, setClicks] = useState(0)
  const measured = useLoaded(async signal => (clicks > 0 ? get<Volume[]>("mesh/volumes?size=1", signal) : []), [clicks])
  const sizes = new Map(measured.value?.map(v => [keyOf(v), v.Size]))
  const measure = (
    <button type="button" disabled={measured.loading} onClick={() => setClicks(clicks + 1)}>
      {clicks > 0 && measured.loading ? "Measuring …" : "Measure sizes"}
    </button>
  )
  return (
    <Page
      title="Volumes"
      facts="The named volumes of all nodes. Their data is not replicated."
      actions={hasRole("operator") && measure}
    >
      {measured.error !== undefined && <Failed error={measured.error} />}
      {value ? (
        <VolumeList all={value.map(v => ({ ...v, Size: sizes.get(keyOf(v)) }))} />
      ) : (
        <Pending of={found} what="volumes" />
      )}
      {value && hasRole("deployer") && <OnlyBackups volumes={value} />}
    </Page>
  )
}

export function VolumeList({ all }: { all: Volume[] }) {
  const { rows, ...chosen } = useFilter(
    all.map(v => ({ ...v, name: v.Name })),
    {},
  )
  if (all.length === 0) return <Empty title="No volumes yet" />
  return (
    <>
      <Filters {...chosen} />
      <VolumeTable rows={rows} empty="No volume matches." />
    </>
  )
}

export function VolumeTable({ rows, empty }: { rows: readonly Volume[]; empty: string }) {
  if (rows.length === 0) return <p class="quiet-text">{empty}</p>
  const shown = columns
    .filter(c => c.head !== "Size" || rows.some(v => v.Size !== undefined))
    .filter(c => c.head !== "Same name on" || rows.some(v => v.Others?.length))
  return <Table label="Volumes" rows={rows} columns={shown} keyOf={keyOf} cards />
}

export function StackVolumes({ stack }: { stack: Stack }) {
  const found = usePolled<Volume[]>("mesh/volumes", 5)
  const rows = found.value?.filter(v => stack.services.some(s => v.Services?.includes(s.name)))
  return rows ? (
    <VolumeTable rows={rows} empty="No service of this stack has a volume." />
  ) : (
    <Pending of={found} what="volumes" />
  )
}

/** OnlyBackups leads to the backups of volumes that no node has. */
function OnlyBackups({ volumes }: { volumes: Volume[] }) {
  const names = new Set(usePolled<Backup[]>("mesh/volume-backups", 30).value?.flatMap(b => (b.ID ? b.Volume : [])))
  for (const v of volumes) names.delete(v.Name)
  return (
    <ul class="entries">
      {[...names].map(name => (
        <li key={name}>
          <a href={link(["volumes", name])}>{name}</a> exists only in backups.
        </li>
      ))}
    </ul>
  )
}
