import assert from "node:assert/strict"
import { test } from "node:test"
import { healthOf, worst } from "./health"
import { connection } from "./state"

test("nothing is known without a connection", () => {
  const service = { health: { level: "ok", says: "running" } } as const
  assert.equal(healthOf(service).says, "running")
  connection.value = { is: "lost", since: 0, retryAt: 0, reason: "" }
  assert.deepEqual(healthOf(service), { level: "unknown", says: "unknown" })
})

test("the worst level counts", () => {
  assert.equal(worst([]), "ok")
  assert.equal(worst(["busy", "error", "ok"]), "error")
})
