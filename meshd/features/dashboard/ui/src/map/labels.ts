import { latency, number, rate } from "../data/format"
import { type Curve, pointsOf } from "./curves"
import type { Line } from "./graph"
import type { Point, Rect } from "./layout"

/** Area is a rectangle around a point. */
interface Area extends Point {
  width?: number
  height?: number
}

export interface Label extends Required<Area> {
  line: Line
  text: string
}

const letterWidth = 6
const height = 14
/** tries limits the places that are tried for a label. */
const tries = 30

const overlap = (a: Label, b: Area) =>
  2 * Math.abs(a.x - b.x) < a.width + (b.width ?? 0) && 2 * Math.abs(a.y - b.y) < a.height + (b.height ?? 0)

/** textsOf returns the texts that a line's label may have, the longest first. */
function textsOf(line: Line): string[] {
  const rates = [
    line.requests > 0 && rate(line.requests, " req"),
    line.connections > 0 && rate(line.connections, " conn"),
  ]
  const traffic = rates.filter(Boolean).join(", ") || (line.open > 0 && `${number(line.open)} open`)
  const parts = [
    line.p95 && latency(line.p95),
    line.failures > 0 ? `${rate(line.failures)} fail` : traffic,
    line.refused && `${number(line.refused)} refused`,
  ].filter(Boolean)
  return parts.map((_, i) => parts.slice(i).join(" · "))
}

/**
 * labelsOf puts each label on its own line, where it touches no other line, label or box. Failing lines choose first.
 * A line without such a place gets no label, since readers could take it for that of another line.
 */
export function labelsOf(curves: [Line, Curve][], places: Rect[]): Label[] {
  const lines = curves.map(([line, curve]) => ({ line, points: pointsOf(curve) }))
  const taken: Area[] = places.map(p => ({ ...p, x: p.x + p.width / 2, y: p.y + p.height / 2 }))
  const isFree = (label: Label) =>
    !taken.some(area => overlap(label, area)) &&
    !lines.some(l => l.line !== label.line && l.points.some(p => overlap(label, p)))
  lines.sort((a, b) => b.line.failures - a.line.failures || (b.line.refused ?? 0) - (a.line.refused ?? 0))
  return lines.flatMap(({ line, points }) => {
    const middleFirst = points
      .map((point, i) => ({ point, distance: Math.abs(i - (points.length - 1) / 2) }))
      .filter(p => p.distance % Math.ceil(points.length / tries) === 0)
      .sort((a, b) => a.distance - b.distance)
    const label = textsOf(line)
      .flatMap(text =>
        middleFirst.map(({ point }) => ({ ...point, width: (text.length + 1) * letterWidth, height, line, text })),
      )
      .find(isFree)
    if (label) taken.push(label)
    return label ?? []
  })
}
