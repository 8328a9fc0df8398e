import assert from "node:assert/strict"
import { test } from "node:test"
import type { SeenEdge } from "../data/activity"
import type { Service } from "../data/types"
import { curvesOf, pointsOf } from "./curves"
import { graphOf, mostBoxes, type Source } from "./graph"
import { neighbour } from "./keys"
import { labelsOf } from "./labels"
import { layOut, signsOf } from "./layout"

const service = (name: string, more: Partial<Service> = {}): Service => ({
  id: name,
  name,
  health: { level: "ok", says: "running" },
  image: "",
  mode: "replicated",
  updatedAt: "",
  version: 1,
  ...more,
})

const edge = (from: string, to: string, rate = 1): SeenEdge => ({ from, to, rate, seen: 0 })

const source = (services: Service[], edges: SeenEdge[]): Source => ({
  services,
  edges,
  levelOf: s => (s.name.startsWith("bad") ? "error" : "ok"),
  networkName: id => `net-${id}`,
})

const shop = [
  service("web", { ports: [{ published: 80, target: 80, protocol: "tcp" }], networks: ["1"] }),
  service("api", { networks: ["1", "2"] }),
  service("db", { networks: ["2"] }),
]
const traffic = [
  edge("outside", "service/web", 9),
  edge("service/web", "service/api"),
  edge("service/api", "service/db"),
  edge("service/db", "service/api"),
]

test("a small cluster is shown as a whole, with traffic from the left to the right", () => {
  const graph = graphOf(source(shop, traffic))
  assert.deepEqual(
    graph.boxes.map(b => `${b.title}: ${b.detail}`),
    ["web: 0 of 0 · net-1", "api: 0 of 0 · net-1, net-2", "db: 0 of 0 · net-2"],
  )
  assert.equal(graph.lines.length, 4)
  const { places } = layOut(graph)
  const names = [...places].sort(([, a], [, b]) => a.x - b.x).map(([id]) => id)
  assert.deepEqual(names, ["service/web", "service/api", "service/db"])
})

const many = [
  ...shop.map(s => ({ ...s, stack: "shop" })),
  ...Array.from({ length: 500 }, (_, i) => service(`${i === 99 ? "bad" : "s"}${i}`, { stack: `stack${i % 5}` })),
]

test("a large cluster is shown as groups with their traffic", () => {
  const { boxes, lines } = graphOf(source(many, [...traffic, edge("service/s1", "service/api", 5)]))
  assert.deepEqual(
    boxes.map(b => `${b.title}: ${b.detail}`),
    [
      "stack4: 100 services, 1 problem",
      "shop: 3 services",
      "stack0: 100 services",
      "stack1: 100 services",
      "stack2: 100 services",
      "stack3: 100 services",
    ],
  )
  assert.deepEqual(
    lines.map(l => [l.from, l.to, l.requests]),
    [
      ["outside", "stack/shop", 9],
      ["stack/stack1", "stack/shop", 5],
    ],
  )
})

test("the map says how many services it does not show", () => {
  const stacks = Array.from({ length: 100 }, (_, i) => service(`s${i}`, { stack: `stack${i}` }))
  assert.equal(graphOf(source(stacks, [])).left, 100 - mostBoxes)
  assert.equal(graphOf(source(shop, [])).left, 0)
})

test("a group is shown with its neighbours", () => {
  const others = [edge("service/s1", "service/api"), edge("outside", "service/s2"), edge("service/s3", "service/s4")]
  const { boxes } = graphOf(source(many, [...traffic, ...others]), "stack/shop")
  assert.deepEqual(
    boxes.map(b => b.title),
    ["web", "api", "db", "stack1"],
  )
})

test("of a large group, services with problems and those with traffic are shown", () => {
  const { boxes, left } = graphOf(source(many, [edge("outside", "service/s94", 3)]), "stack/stack4")
  assert.deepEqual(
    boxes.slice(0, 2).map(b => b.title),
    ["bad99", "s94"],
  )
  assert.equal(left, 100 - mostBoxes)
})

test("arrow keys lead to the next box in their direction", () => {
  const places = new Map([
    ["a", { x: 0, y: 0 }],
    ["b", { x: 0, y: 60 }],
    ["c", { x: 200, y: 50 }],
  ])
  const moves = ["ArrowDown", "ArrowRight", "ArrowUp", "Enter"].map(key => neighbour(places, "a", key))
  assert.deepEqual(moves, ["b", "c", undefined, undefined])
})

function draw(services: Service[], edges: SeenEdge[]) {
  const graph = graphOf(source(services, edges))
  const layout = layOut(graph)
  const curves = [...curvesOf(graph.lines, layout)]
  return { curves, labels: labelsOf(curves, [...layout.places.values(), ...layout.origins.values()]) }
}

test("where lines meet, each label is on its own line and on no other", () => {
  for (const shape of ["ad bd", "ad bd cd", "ab ac ad", "ac ad bd", "ab bc cb"]) {
    for (const failing of shape.split(" ")) {
      const edges = shape
        .split(" ")
        .map(e => ({ ...edge(`service/${e[0]}`, `service/${e[1]}`, 20), failures: Number(e === failing) }))
      const { curves, labels } = draw(
        [..."abcd"].map(name => service(name)),
        edges,
      )
      assert.equal(labels[0]?.text, "1/s fail", `${failing} of ${shape}`)
      for (const l of labels) {
        const under = curves.filter(([, c]) =>
          pointsOf(c).some(p => Math.abs(p.x - l.x) < l.width / 2 && Math.abs(p.y - l.y) < l.height / 2),
        )
        assert.deepEqual(
          under.map(([line]) => line),
          [l.line],
          `${l.text} of ${shape}`,
        )
      }
    }
  }
})

test("requests by host name have a line beside that of the published port", () => {
  const web = service("web", { ...shop[0], hosts: ["shop.example.com"] })
  const signs = signsOf(graphOf(source([web], []))).map(s => s.count)
  assert.deepEqual(signs.sort(), ["outside: HTTP", "outside: port 80"])
  const { labels } = draw([web], [{ ...edge("outside", "service/web"), port: 80 }, edge("http", "service/web", 30)])
  assert.deepEqual(
    labels.map(l => l.text),
    ["30 req/s", "1 conn/s"],
  )
})

test("refusals are added up on lines, also to outside servers", () => {
  const refusal = { from: "service/a", source: "a", destination: "", port: "", reason: "", count: 2 }
  const refusals = ["service/b", "outside", "outside"].map(to => ({ ...refusal, to }))
  const { lines } = graphOf({ ...source([service("a"), service("b")], [edge("service/a", "service/b")]), refusals })
  assert.deepEqual(
    lines.map(l => `${l.to} ${l.requests} ${l.refused}`),
    ["egress 0 4", "service/b 1 2"],
  )
})

test("a line with requests shows their latency", () => {
  const requests = { Rate: 5, Errors: 0, Canceled: 0, P50: 0.0002, P95: 0.000432, P99: 1 }
  const { labels } = draw(shop.slice(1), [{ ...edge("service/api", "service/db", 5), requests }])
  assert.equal(labels[0]?.text, "0.43 ms · 5 req/s")
})
