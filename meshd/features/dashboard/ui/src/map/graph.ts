import type { SeenEdge } from "../data/activity"
import { byName, count } from "../data/format"
import { isBad, worse, worst } from "../data/health"
import type { Level, Refusal, Service } from "../data/types"

/** Box is a service on the map, or a group of them. */
export interface Box {
  /** id is the key of a service, or that of a group: "stack/name" or "network/ID". */
  id: string
  title: string
  /** stack names the frame around a service. */
  stack?: string
  /** count is the short form of detail. */
  count: string
  detail: string
  level: Level
  /** ports names the published ports, such as "port 80", or is empty. */
  ports: string
  /** http is set if host names route to the box. */
  http: boolean
}

/** Line is the traffic between two boxes, or from outside to a box. */
export interface Line {
  from: string
  to: string
  open: number
  /** requests and connections are numbers a second. Connections that carry counted requests are left out. */
  requests: number
  connections: number
  failures: number
  /** alarm is set if traffic fails to a service that has a problem. Refusals do not count, because policy intends them. */
  alarm?: boolean
  /** refused is the number of connections that network policy has refused. */
  refused?: number
  /** p95 is the latency of requests in seconds. Between groups, it is that of the slowest pair. */
  p95?: number
}

export const keyOf = (l: Line) => `${l.from} ${l.to}`

/** isOutside reports whether a line comes from outside of the cluster: to a published port, or by host name. */
export const isOutside = (from: string) => from === "outside" || from === "http"

export interface Graph {
  boxes: Box[]
  lines: Line[]
  /** left and linesLeft are the numbers of services and lines that are not drawn. */
  left: number
  linesLeft: number
}

export interface Source {
  services: readonly Service[]
  edges: readonly SeenEdge[]
  refusals?: readonly Refusal[]
  levelOf: (s: Service) => Level
  networkName: (id: string) => string
}

/** A map with more boxes than this cannot be read. */
export const mostBoxes = 60
/** mostLines limits the lines between boxes, because the time for a layout grows quickly with them. */
export const mostLines = 100

/** groupOf returns the group of a service on a large map: its stack, or else its first network. */
const groupOf = (s: Service) => (s.stack ? `stack/${s.stack}` : s.networks?.[0] ? `network/${s.networks[0]}` : "stack/")

/** isIn reports whether a service belongs to a stack or a network, or to the rest, "stack/". */
export function isIn(s: Service, group: string): boolean {
  const [kind, id = ""] = [group.slice(0, group.indexOf("/")), group.slice(group.indexOf("/") + 1)]
  if (kind === "network") return s.networks?.includes(id) ?? false
  return id ? s.stack === id : groupOf(s) === group
}

/**
 * graphOf returns what the map shows. A small cluster is shown as a whole. Of a large one it shows groups of services,
 * or the services of one group and the groups that they have traffic with.
 */
export function graphOf(source: Source, group = ""): Graph {
  const { services } = source
  const members = group ? services.filter(s => isIn(s, group)) : services
  const single = group || services.length <= mostBoxes ? mostImportant(members, source) : []
  const boxOf = new Map(single.map(s => [`service/${s.id}`, `service/${s.id}`]))
  const groups = new Map<string, Service[]>()
  for (const s of services) {
    if (boxOf.has(`service/${s.id}`) || (group && isIn(s, group))) continue
    const id = groupOf(s)
    boxOf.set(`service/${s.id}`, id)
    groups.set(id, [...(groups.get(id) ?? []), s])
  }
  const shown = new Set(single.map(s => `service/${s.id}`))
  const lines = linesOf(source, boxOf).filter(l => !group || shown.has(l.from) || shown.has(l.to))
  const linked = new Set(lines.flatMap(l => [l.from, l.to]))
  const groupBoxes = [...groups]
    .filter(([id]) => !group || linked.has(id))
    .map(([id, all]): Box => groupBox(id, all, source))
    .sort((a, b) => worse(a.level, b.level) || byName(a.title, b.title))
    .slice(0, mostBoxes)
  const boxes = [...single.map(s => serviceBox(s, source)), ...groupBoxes, ...otherBoxes(linked)]
  const drawn = new Map(boxes.map(b => [b.id, b.level]))
  const calls = lines
    .filter(l => drawn.has(l.from) && drawn.has(l.to))
    .sort((a, b) => worse(drawn.get(a.to) ?? "ok", drawn.get(b.to) ?? "ok") || byName(a.to + a.from, b.to + b.from))
  const unused = (from: string, to: Box[]) =>
    to
      .filter(b => !lines.some(l => l.from === from && l.to === b.id))
      .map(b => ({ from, to: b.id, open: 0, requests: 0, connections: 0, failures: 0 }))
  return {
    boxes,
    lines: [
      ...lines.filter(l => isOutside(l.from) && drawn.has(l.to)),
      ...calls.slice(0, mostLines),
      ...unused(
        "outside",
        boxes.filter(b => b.ports),
      ),
      ...unused(
        "http",
        boxes.filter(b => b.http),
      ),
    ],
    linesLeft: calls.slice(mostLines).length,
    left: members.filter(s => !drawn.has(boxOf.get(`service/${s.id}`) ?? "")).length,
  }
}

function serviceBox(s: Service, { levelOf, networkName }: Source): Box {
  const networks = (s.networks ?? []).map(networkName).sort(byName).join(", ")
  return {
    id: `service/${s.id}`,
    title: s.stack && s.name.startsWith(`${s.stack}_`) ? s.name.slice(s.stack.length + 1) : s.name,
    stack: s.stack,
    count: `${s.running ?? 0}/${s.wanted ?? 0}${s.unbalanced ? " · not measured" : ""}`,
    detail: `${s.running ?? 0} of ${s.wanted ?? 0}${networks && ` · ${networks}`}`,
    level: levelOf(s),
    ports: publishedAs(s),
    http: Boolean(s.hosts?.length),
  }
}

function groupBox(id: string, all: Service[], { levelOf, networkName }: Source): Box {
  const name = id.slice(id.indexOf("/") + 1)
  const bad = all.filter(s => isBad(levelOf(s))).length
  return {
    id,
    title: id.startsWith("network/") ? `on ${networkName(name)}` : name || "Other services",
    count: count(all.length, "service"),
    detail: `${count(all.length, "service")}${bad > 0 ? `, ${count(bad, "problem")}` : ""}`,
    level: worst(all.map(levelOf)),
    ports: all.some(publishedAs) ? "ports" : "",
    http: all.some(s => s.hosts?.length),
  }
}

/** mostImportant returns the services that fit on the map: those with problems first, then those with the most lines. */
function mostImportant(all: readonly Service[], { edges, levelOf }: Source): readonly Service[] {
  if (all.length <= mostBoxes) return all
  const traffic = new Map<string, number>()
  for (const e of edges) {
    for (const end of [e.from, e.to]) traffic.set(end, (traffic.get(end) ?? 0) + 1)
  }
  const weight = (s: Service) => traffic.get(`service/${s.id}`) ?? 0
  return [...all].sort((a, b) => worse(levelOf(a), levelOf(b)) || weight(b) - weight(a)).slice(0, mostBoxes)
}

const isLoopback = (place: string) => place.startsWith("127.") || place === "[::1]"

/** publishedAs names the ports that clients outside of the cluster can reach. */
function publishedAs(s: Service): string {
  const ports = (s.ports ?? [])
    .filter(p => p.published && !p.on?.every(isLoopback))
    .map(p => (p.on ? `${p.published} on ${p.on.join(", ")}` : p.published))
  if (ports.length === 0) return ""
  return ports.length === 1 ? `port ${ports[0]}` : `${ports.length} ports`
}

const others: Record<string, Pick<Box, "title" | "detail">> = {
  nodes: { title: "Programs on nodes", detail: "on the machines" },
  container: { title: "Other containers", detail: "on the machines" },
  egress: { title: "Outside servers", detail: "only refusals are drawn" },
}

/** otherBoxes returns the ends of lines that are neither services nor clients outside of the cluster. */
const otherBoxes = (linked: Set<string>): Box[] =>
  Object.entries(others)
    .filter(([id]) => linked.has(id))
    .map(([id, texts]) => ({ id, ...texts, count: "", level: "idle", ports: "", http: false }))

/** linesOf adds up the traffic between boxes. */
function linesOf({ services, levelOf, edges, refusals = [] }: Source, boxOf: Map<string, string>): Line[] {
  const troubled = new Set(services.filter(s => isBad(levelOf(s))).map(s => `service/${s.id}`))
  const lines = new Map<string, Line>()
  const box = (end: string) => (end.startsWith("node/") ? "nodes" : (boxOf.get(end) ?? end))
  const between = (from: string, to: string) => {
    const line: Line = lines.get(`${from} ${to}`) ?? { from, to, open: 0, requests: 0, connections: 0, failures: 0 }
    if (from !== to) lines.set(`${from} ${to}`, line)
    return line
  }
  const withRequests = new Set(edges.filter(e => e.requests).map(e => `${e.from} ${e.to}`))
  for (const e of edges.filter(e => boxOf.has(e.to))) {
    const line = between(box(e.from), box(e.to))
    line.open += e.open ?? 0
    if (!e.port) line.requests += e.rate ?? 0
    else if (!withRequests.has(`${e.from} ${e.to}`)) line.connections += e.rate ?? 0
    line.failures += e.failures ?? 0
    if (e.failures && troubled.has(e.to)) line.alarm = true
    if (e.requests) line.p95 = Math.max(line.p95 ?? 0, e.requests.P95)
  }
  for (const r of refusals) {
    const line = between(box(r.from), r.to === "outside" ? "egress" : box(r.to))
    line.refused = (line.refused ?? 0) + r.count
  }
  return [...lines.values()]
}
