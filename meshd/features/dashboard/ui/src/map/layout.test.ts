import assert from "node:assert/strict"
import { test } from "node:test"
import { random } from "../../mock/cluster"
import type { Service } from "../data/types"
import { curvesOf, pointsOf } from "./curves"
import { graphOf, mostLines, type Source } from "./graph"
import { layOut, type Rect } from "./layout"

/** generate returns services in up to six stacks. Most calls stay within a stack, and some form cycles. */
function generate(seed: number, size: number, calls: number): Source {
  const next = random(seed)
  const pick = <T>(all: T[]) => all[Math.floor(next() * all.length)] as T
  const stacks = ["a", "", "b", "c", "d", "e", "f"].slice(0, 1 + (seed % 7))
  const services = Array.from(
    { length: size },
    (_, i) => ({ id: `${i}`, name: pick(["db", "notifications"]) + i, stack: pick(stacks) }) as Service,
  )
  const edges = Array.from({ length: calls }, () => {
    const to = pick(services)
    const caller = pick(next() < 0.8 ? services.filter(s => s.stack === to.stack) : services)
    const from = next() < 0.2 ? pick(["http", "outside", "node/1"]) : `service/${caller.id}`
    return { from, to: `service/${to.id}`, rate: next(), seen: 0 }
  })
  return { services, edges, levelOf: () => "ok", networkName: id => id }
}

const overlap = (a: Rect, b: Rect) =>
  a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height

const contains = (a: Rect, b: Rect) =>
  a.x <= b.x && a.y <= b.y && a.x + a.width >= b.x + b.width && a.y + a.height >= b.y + b.height

test("no line crosses a box, nothing overlaps, and a frame holds exactly its stack", () => {
  for (let seed = 1; seed <= 60; seed++) {
    const graph = graphOf(generate(seed, seed, (seed * (seed % 4)) / 2))
    const layout = layOut(graph)
    const { frames } = layout
    const places = new Map([...layout.places, ...layout.origins])
    const signs = [...layout.origins.keys()].map(id => ({ id, stack: undefined }))
    const dots = [...curvesOf(graph.lines, layout).values()].flatMap(pointsOf).map(p => ({ ...p, width: 0, height: 0 }))
    for (const { id, stack } of [...graph.boxes, ...signs]) {
      const box = places.get(id) as Rect
      assert.ok(!dots.some(p => overlap(p, box)), `seed ${seed}: a line crosses ${id}`)
      assert.ok(!stack || contains(frames.get(stack) as Rect, box), `seed ${seed}: ${id} is outside of its frame`)
      for (const [name, f] of frames) assert.ok(name === stack || !overlap(f, box), `seed ${seed}: ${id} is in ${name}`)
    }
    for (const all of [[...places.values()], [...frames.values()]]) {
      assert.ok(!all.some(a => all.some(b => a !== b && overlap(a, b))), `seed ${seed}: boxes or frames overlap`)
      assert.ok(![...all, ...dots].some(r => !contains({ x: 0, y: 0, ...layout }, r)), `seed ${seed}: cut off`)
    }
  }
})

test("rates move nothing, even if the map leaves out services and lines", () => {
  const source = generate(7, 100, 5000)
  const edges = source.edges.map((e, rate) => ({ ...e, rate })).reverse()
  const graph = graphOf(source, "stack/a")
  assert.ok(graph.left > 0 && graph.linesLeft > mostLines)
  assert.deepEqual(layOut(graphOf({ ...source, edges }, "stack/a")), layOut(graph))
})
