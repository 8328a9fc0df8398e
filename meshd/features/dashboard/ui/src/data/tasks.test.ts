import assert from "node:assert/strict"
import { test } from "node:test"
import { apply, live } from "./state"
import { slotsOf, titleOf } from "./tasks"
import type { Task } from "./types"

const task = (t: Partial<Task>): Task => ({
  id: "",
  name: "",
  health: { level: "ok", says: "running" },
  state: "running",
  desired: "running",
  since: "",
  created: "",
  ...t,
})

test("tasks of a slot are together, the newest first", () => {
  const slots = slotsOf([
    task({ id: "a", service: "s", slot: 1, created: "2026-01-01T00:00:01Z" }),
    task({ id: "b", service: "s", slot: 2, created: "2026-01-01T00:00:02Z" }),
    task({ id: "c", service: "s", slot: 1, created: "2026-01-01T00:00:03Z" }),
    task({ id: "d", service: "g", node: "n1", created: "2026-01-01T00:00:00Z" }),
    task({ id: "e", service: "g", node: "n2", created: "2026-01-01T00:00:00Z" }),
  ])
  assert.deepEqual(
    slots.map(s => s.tasks.map(t => t.id).join("")),
    ["ca", "b", "d", "e"],
  )
})

test("tasks of global services are named after their node", () => {
  apply(live, "state", { objects: { "node/n1": { id: "n1", name: "worker-1" } } })
  assert.equal(titleOf(task({ name: "agent.n1", node: "n1" })), "agent on worker-1")
  assert.equal(titleOf(task({ name: "web.1", node: "n1" })), "web.1")
})
