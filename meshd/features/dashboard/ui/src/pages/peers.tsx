import { messageOf } from "../data/api"
import { byName, latency, percent } from "../data/format"
import type { Level } from "../data/types"
import { Status } from "../parts/health"
import { usePolled } from "../parts/load"
import { Section } from "../parts/page"
import { Loading } from "../parts/states"
import { type Column, Table } from "../parts/table"
import { link } from "../route"

/** Peer is report.Peer: a path from a node to another. RoundTrip is in nanoseconds. */
export interface Peer {
  Node: string
  Hostname: string
  Addr: string
  Path: string
  State: "ok" | "broken" | "not measured"
  RoundTrip?: number
  Loss?: number
  MTU?: number
  Fault?: string
  Advice?: string
}

const levels: Record<Peer["State"], Level> = { ok: "ok", broken: "error", "not measured": "idle" }

const nameOf = (p: Peer): string => p.Hostname || p.Node
const keyOf = (p: Peer): string => `${p.Node} ${p.Path}`
const isBroken = (p: Peer): boolean => p.State === "broken"

const columns: Column<Peer>[] = [
  {
    head: "Node",
    cell: p => <a href={link(["nodes", p.Node])}>{nameOf(p)}</a>,
    sort: (a, b) => byName(nameOf(a), nameOf(b)),
  },
  { head: "Status", cell: p => <Status level={levels[p.State]} says={p.State} /> },
  { head: "Path", cell: p => p.Path },
  {
    head: "Round trip",
    cell: p => latency((p.RoundTrip ?? 0) / 1e9),
    sort: (a, b) => (a.RoundTrip ?? 0) - (b.RoundTrip ?? 0),
    kind: "number",
  },
  {
    head: "Loss",
    cell: p => (p.State === "not measured" ? "–" : percent(p.Loss ?? 0)),
    sort: (a, b) => (a.Loss ?? 0) - (b.Loss ?? 0),
    kind: "number",
  },
  { head: "MTU", cell: p => p.MTU ?? "–", kind: "number extra" },
]

/** explained is the number of broken paths whose faults are spelled out. They usually have one cause. */
const explained = 3

/** Peers shows the paths from a node to the others, with the broken ones first. */
export function Peers({ id }: { id: string }) {
  const { value, error } = usePolled<Peer[]>(`mesh/nodes/${encodeURIComponent(id)}/net/peers`, 5)
  const broken = value?.filter(isBroken) ?? []
  return (
    <Section title="Paths to other nodes">
      {error !== undefined && <p class="quiet-text">Not measured: {messageOf(error)}</p>}
      {error === undefined && !value && <Loading what="paths" />}
      {broken.slice(0, explained).map(p => (
        <div key={keyOf(p)} class="failed">
          <p>
            <strong>{p.Fault}</strong>
            <br />
            {p.Advice}
          </p>
        </div>
      ))}
      {value && (
        <Table
          cards
          label="Paths to other nodes"
          rows={[...broken, ...value.filter(p => !isBroken(p))]}
          columns={columns}
          keyOf={keyOf}
        />
      )}
    </Section>
  )
}
