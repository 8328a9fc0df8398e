import { byName } from "../data/format"
import { keyOf, type Line } from "./graph"
import { type Layout, type Point, type Rect, withOrigin } from "./layout"

/** Curve has the points at which a line is level, from the caller on. It bends only between columns, where no boxes are. */
export type Curve = Point[]

/** curvesOf returns the curve of each line. Lines that share a side of a box each get their own point on it. */
export function curvesOf(lines: Line[], { places, origins, lanes }: Layout): Map<Line, Curve> {
  const sides = new Map<string, { point: Point; height: number; towards: number }[]>()
  const attach = (box: Rect, offset: number, other: Rect) => {
    const point = { x: box.x + offset, y: box.y }
    const side = `${point.x} ${point.y}`
    sides.set(side, [...(sides.get(side) ?? []), { point, height: box.height, towards: other.y + other.height / 2 }])
    return point
  }
  const curves = new Map<Line, Curve>()
  // The server sorts by traffic, but lines must not swap their places when that changes.
  for (const line of [...lines].sort((a, b) => byName(keyOf(a), keyOf(b)))) {
    const l = withOrigin(line)
    const [from, to, via = []] = [places.get(l.from) ?? origins.get(l.from), places.get(l.to), lanes.get(keyOf(l))]
    if (!to || !from) continue
    const [a, b] = from.x < to.x ? [from, to] : [to, from]
    const middle = via.flatMap(r => [r, { x: r.x + r.width, y: r.y }])
    const curve = [attach(a, a.width, via[0] ?? b), ...middle, attach(b, 0, via.at(-1) ?? a)]
    curves.set(line, a === from ? curve : curve.reverse())
  }
  for (const side of sides.values()) {
    side.sort((a, b) => a.towards - b.towards)
    for (const [i, { point, height }] of side.entries()) point.y += (height * (i + 0.5)) / side.length
  }
  return curves
}

export const pathOf = (curve: Curve) =>
  curve
    .map((b, i) => {
      const a = curve[i - 1]
      return `${a ? `C ${(a.x + b.x) / 2} ${a.y} ${(a.x + b.x) / 2} ${b.y}` : "M"} ${b.x} ${b.y}`
    })
    .join(" ")

/** pointsOf returns points along the path of a curve, a few pixels apart. */
export const pointsOf = (curve: Curve): Point[] =>
  curve.flatMap((b, i) => {
    const a = curve[i - 1]
    if (!a) return b
    const steps = 2 * Math.ceil((Math.abs(b.x - a.x) + Math.abs(b.y - a.y)) / 10)
    return Array.from({ length: steps }, (_, j) => {
      const t = (j + 1) / steps
      return { x: a.x + (b.x - a.x) * (1.5 * t * (1 - t) + t ** 3), y: a.y + (b.y - a.y) * t * t * (3 - 2 * t) }
    })
  })
