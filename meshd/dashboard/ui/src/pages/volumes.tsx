import { useState } from "preact/hooks"
import { get, mayChange } from "../data/api"
import { byName, bytes } from "../data/format"
import type { Health } from "../data/health"
import { services } from "../data/stacks"
import { Status } from "../parts/health"
import { useLoaded, usePolled } from "../parts/load"
import { Page } from "../parts/page"
import { Empty, Failed, Loading } from "../parts/states"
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
  { head: "Name", cell: v => <span title={v.Name}>{v.Name}</span>, sort: (a, b) => byName(a.Name, b.Name) },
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
    kind: "extra",
    sort: (a, b) => new Date(a.BackedUp ?? 0).getTime() - new Date(b.BackedUp ?? 0).getTime(),
  },
  { head: "Same name on", cell: v => <span title={v.Others?.join(", ")}>{v.Others?.join(", ")}</span>, kind: "extra" },
]

/** Volumes shows the named volumes of all nodes. It measures them only on request, because that reads all their directories. */
export function Volumes() {
  const { value, error, reload } = usePolled<Volume[]>("mesh/volumes", 5)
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
      actions={mayChange() && measure}
    >
      {measured.error !== undefined && <Failed error={measured.error} />}
      {value ? (
        <VolumeList all={value.map(v => ({ ...v, Size: sizes.get(keyOf(v)) }))} />
      ) : error ? (
        <Failed error={error} retry={reload} />
      ) : (
        <Loading what="volumes" />
      )}
    </Page>
  )
}

export function VolumeList({ all }: { all: Volume[] }) {
  const { rows, ...chosen } = useFilter(
    all.map(v => ({ ...v, name: v.Name })),
    {},
  )
  if (all.length === 0) return <Empty title="No volumes yet" />
  const shown = columns.filter(c => c.head !== "Size" || all.some(v => v.Size !== undefined))
  return (
    <>
      <Filters {...chosen} />
      <Table<Volume> label="Volumes" rows={rows} columns={shown} keyOf={keyOf} />
    </>
  )
}
