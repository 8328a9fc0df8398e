import assert from "node:assert/strict"
import { test } from "node:test"
import { apply, newCollections, splitKey } from "./state"

test("the key of a problem contains the key of its object", () => {
  assert.deepEqual(splitKey("problem/service/abc"), ["problem", "service/abc"])
  assert.deepEqual(splitKey("problem/cluster"), ["problem", "cluster"])
  assert.deepEqual(splitKey("cluster"), ["cluster", ""])
})

test("changes replace what changed and nothing else", () => {
  const to = newCollections()
  const web = { id: "w", name: "web" }
  apply(to, "state", { objects: { "service/w": web, "service/d": { id: "d" }, "node/n": { id: "n" } } })
  const nodes = to.node.value

  apply(to, "change", { objects: { "service/a": { id: "a" } }, gone: ["service/d", "network/unknown"] })
  assert.deepEqual([...to.service.value.keys()], ["w", "a"])
  assert.equal(to.service.value.get("w"), web)
  assert.equal(to.node.value, nodes)
})

test("a new state removes what is no longer there", () => {
  const to = newCollections()
  apply(to, "state", { objects: { "service/w": {}, "node/n": {} } })
  apply(to, "state", { objects: { "node/m": {} } })
  assert.deepEqual([[...to.service.value.keys()], [...to.node.value.keys()]], [[], ["m"]])
})

test("objects of kinds that this page does not know are ignored", () => {
  const to = newCollections()
  apply(to, "state", { objects: { "volume/v": {}, "node/n": {} } })
  assert.equal(to.node.value.size, 1)
})
