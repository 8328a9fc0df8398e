import * as dagre from "@dagrejs/dagre"
import { byName } from "../data/format"
import { type Box, type Graph, isOutside, keyOf, type Line } from "./graph"

export interface Point {
  x: number
  y: number
}

/** Rect is a rectangle with its upper left corner. */
export interface Rect extends Point {
  width: number
  height: number
}

export interface Layout {
  /** places has the boxes by ID, and frames has the stacks by name. */
  places: Map<string, Rect>
  frames: Map<string, Rect>
  /** origins has the signs at which lines from outside begin, by the ID that withOrigin gives them. */
  origins: Map<string, Rect>
  /** lanes has, for the key of each line, where it passes columns of boxes, from left to right. */
  lanes: Map<string, Rect[]>
  width: number
  height: number
}

/** gap is the room for lines and their labels before a column. */
const gap = 144
const boxHeight = 30
const margin = 16
/** aspect is the ratio of width to height that a usual window leaves for the map. */
const aspect = 2

type Part = Omit<Layout, "origins">
type Shape = Pick<Box, "id" | "title" | "count" | "stack">

/** withOrigin lets a line from outside begin at a sign of its own. So such lines stay short. */
export const withOrigin = (l: Line): Line => (isOutside(l.from) ? { ...l, from: `origin/${keyOf(l)}` } : l)

/** signsOf returns those signs. Their count says where the traffic enters. */
export const signsOf = ({ boxes, lines }: Graph) =>
  lines
    .filter(l => isOutside(l.from))
    .map(l => {
      const entrance = l.from === "http" ? "HTTP" : (boxes.find(b => b.id === l.to)?.ports ?? "")
      return { id: withOrigin(l).from, to: l.to, title: "", count: `outside${entrance && `: ${entrance}`}` }
    })

const isOrigin = (id: string) => id.startsWith("origin/")

/** layOut places boxes so that most traffic goes from left to right. Rates and the order of the input have no effect. */
export function layOut(graph: Graph): Layout {
  const lines = graph.lines.map(withOrigin).sort((a, b) => byName(keyOf(a), keyOf(b)))
  const boxes: Shape[] = [...graph.boxes, ...signsOf(graph)]
  const order = (b: Shape) => `${b.stack ?? "~"} ${b.title} ${b.id}`
  boxes.sort((a, b) => byName(order(a), order(b)))
  const parts = partsOf(boxes, lines).map(part => layOutPart(part, lines))
  parts.sort((a, b) => b.height - a.height || b.width - a.width)
  // dagre would put all parts in one column. Rows of the best width fill the window.
  const size = (r: Rect[]) => Math.max(1000, around(r).width, aspect * around(r).height)
  const slots = [1000, 1100, 1200, 1300, 1400].map(w => pack(parts, w)).reduce((a, b) => (size(b) < size(a) ? b : a))
  const all: Layout = { ...around(slots), places: new Map(), frames: new Map(), origins: new Map(), lanes: new Map() }
  for (const { x, y, places, frames, lanes } of slots) {
    const move = (r: Rect) => ({ ...r, x: r.x + x, y: r.y + y })
    for (const [id, r] of places) (isOrigin(id) ? all.origins : all.places).set(id, move(r))
    for (const [id, r] of frames) all.frames.set(id, move(r))
    for (const [id, r] of lanes) all.lanes.set(id, r.map(move))
  }
  return all
}

/** partsOf splits boxes into parts that share neither a line nor a stack. */
function partsOf(boxes: Shape[], lines: Line[]): Shape[][] {
  const g = new dagre.Graph()
  for (const b of boxes) g.setEdge(b.id, b.stack ? `frame/${b.stack}` : b.id)
  for (const l of lines) g.setEdge(l.from, l.to)
  return dagre.graphlib.alg.components(g).map(ids => boxes.filter(b => ids.includes(b.id)))
}

/** pack puts each part at the highest free place within a width. */
function pack(parts: Part[], width: number): (Part & Point)[] {
  const slots: (Part & Point)[] = []
  for (const part of parts) {
    const places = [0, ...slots.map(s => s.x + s.width).filter(x => x + part.width <= width)].map(x => {
      const above = slots.filter(s => s.x < x + part.width && x < s.x + s.width)
      return { ...part, x, y: Math.max(0, ...above.map(s => s.y + s.height)) }
    })
    slots.push(places.reduce((a, b) => (b.y < a.y ? b : a)))
  }
  return slots
}

/** arrange runs dagre, which gives the centre of each box, and a point for each line in each column that it passes. */
function arrange(boxes: Shape[], lines: Line[]) {
  const g = new dagre.Graph({ compound: true })
  g.setGraph({ rankdir: "LR", nodesep: 6, edgesep: 12 })
  for (const b of boxes) {
    g.setNode(b.id, { width: 2, height: boxHeight })
    if (b.stack && boxes.some(o => o.stack !== b.stack))
      g.setNode(`frame/${b.stack}`, {}).setParent(b.id, `frame/${b.stack}`)
  }
  for (const l of lines) if (g.hasNode(l.from)) g.setEdge(l.from, l.to, {})
  // Invisible edges put boxes without calls in rows of three.
  const alone = boxes.filter(b => !g.nodeEdges(b.id)?.length)
  for (const [i, b] of alone.entries()) {
    const before = alone[i - 1]
    if (i % 3 && before && before.stack === b.stack) g.setEdge(before.id, b.id, {})
  }
  return dagre.layout(g)
}

/** layOutPart spaces the columns itself, because dagre adds a gap for each side of each frame. */
function layOutPart(boxes: Shape[], lines: Line[]): Part {
  const g = arrange(boxes, lines)
  const [places, frames, lanes] = [new Map<string, Rect>(), new Map<string, Rect>(), new Map<string, Rect[]>()]
  const centres = new Set(boxes.map(b => g.node(b.id).x).sort((a, b) => a - b))
  const entered = new Set(lines.filter(l => isOrigin(l.from)).map(l => l.to))
  // Many columns move closer together, at the cost of some labels.
  const between = Math.max(44, Math.min(gap, Math.round(1400 / centres.size) - 130))
  let x = 0
  for (const centre of centres) {
    const column = boxes.filter(b => g.node(b.id).x === centre)
    x += column.some(b => entered.has(b.id)) ? gap : x ? between : margin
    const width = 48 + Math.max(...column.map(b => 9 * b.title.length + 6 * b.count.length))
    for (const { id } of column)
      places.set(id, { x, y: margin + g.node(id).y - boxHeight / 2, width, height: boxHeight })
    for (const l of lines) {
      const p = g
        .edge(l.from, l.to)
        ?.points.slice(1, -1)
        .find((p: Point) => p.x === centre)
      if (p) lanes.set(keyOf(l), [...(lanes.get(keyOf(l)) ?? []), { x, y: margin + p.y, width, height: 0 }])
    }
    x += width
  }
  for (const stack of new Set(boxes.flatMap(b => b.stack || []))) {
    const r = around(boxes.flatMap(b => (b.stack === stack && places.get(b.id)) || []))
    frames.set(stack, { x: r.x - 6, y: r.y - 11, width: r.width + 12, height: r.height + 17 })
  }
  const { y, height } = around([...places.values(), ...[...lanes.values()].flat()])
  return { places, frames, lanes, width: x + margin, height: y + height + (frames.size && margin) }
}

function around(all: Rect[]): Rect {
  const [x, y] = [Math.min(...all.map(r => r.x)), Math.min(...all.map(r => r.y))]
  const width = Math.max(1, ...all.map(r => r.x + r.width - x))
  return { x, y, width, height: Math.max(1, ...all.map(r => r.y + r.height - y)) }
}
