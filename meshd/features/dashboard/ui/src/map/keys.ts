import type { Point } from "./layout"

const directions: Record<string, Point> = {
  ArrowLeft: { x: -1, y: 0 },
  ArrowRight: { x: 1, y: 0 },
  ArrowUp: { x: 0, y: -1 },
  ArrowDown: { x: 0, y: 1 },
}

/** neighbour returns the box to which an arrow key leads, or undefined if there is none in that direction. */
export function neighbour(places: ReadonlyMap<string, Point>, from: string, key: string): string | undefined {
  const start = places.get(from)
  const direction = directions[key]
  if (!start || !direction) return undefined
  let best: string | undefined
  let shortest = Number.POSITIVE_INFINITY
  for (const [id, { x, y }] of places) {
    const [dx, dy] = [x - start.x, y - start.y]
    const ahead = dx * direction.x + dy * direction.y
    // What lies beside the direction counts more, so that a column is left only on purpose.
    const distance = ahead + 3 * Math.abs(dx * direction.y + dy * direction.x)
    if (ahead > 0 && distance < shortest) {
      best = id
      shortest = distance
    }
  }
  return best
}
