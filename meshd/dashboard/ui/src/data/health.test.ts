import assert from "node:assert/strict"
import { test } from "node:test"
import { nodeHealth, serviceHealth, worst } from "./health"
import type { Node, Problem, Service } from "./types"

const service = (s: Partial<Service>): Service => ({
  id: "s",
  name: "web",
  image: "web",
  mode: "replicated",
  updatedAt: "",
  version: 1,
  ...s,
})
const problem: Problem = { about: "service/s", level: "error", says: "" }

test("the health of a service", () => {
  const cases: [Partial<Service>, Problem | undefined, string][] = [
    [{ wanted: 2, running: 2 }, undefined, "ok running"],
    [{ wanted: 2, running: 1 }, undefined, "busy starting"],
    [{ wanted: 2, running: 1, update: { state: "updating" } }, undefined, "busy updating"],
    [{ wanted: 2, running: 1 }, problem, "error degraded"],
    [{ wanted: 2 }, problem, "error down"],
    [{ sleeping: true, wanted: 1 }, undefined, "idle sleeping"],
    [{ once: true }, undefined, "idle waiting"],
    [{ once: true, completed: 1 }, undefined, "ok done"],
    [{}, undefined, "idle scaled to 0"],
    [{ mode: "replicated-job", wanted: 3, running: 1, completed: 2 }, undefined, "busy working"],
    [{ mode: "replicated-job", wanted: 3, completed: 3 }, undefined, "ok done"],
  ]
  for (const [given, about, want] of cases) {
    const got = serviceHealth(service(given), about)
    assert.equal(`${got.level} ${got.says}`, want)
  }
})

test("a node is an error only if the list says so", () => {
  const node = { state: "ready", availability: "drain" } as Node
  assert.equal(nodeHealth(node).level, "idle")
  assert.equal(nodeHealth({ ...node, state: "down" }).level, "idle")
  assert.equal(nodeHealth({ ...node, state: "down" }, problem).level, "error")
})

test("the worst level counts", () => {
  assert.equal(worst([]), "ok")
  assert.equal(worst(["busy", "error", "ok"]), "error")
})
