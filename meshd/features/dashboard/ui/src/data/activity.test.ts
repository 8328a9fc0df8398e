import assert from "node:assert/strict"
import { test } from "node:test"
import { remember } from "./activity"

test("edges stay for ten minutes after their last traffic", () => {
  const web = { from: "outside", to: "service/web", port: 80 }
  const first = remember([], [{ ...web, rate: 5 }], 0)
  assert.deepEqual(first, [{ ...web, rate: 5, seen: 0 }])

  const quiet = remember(first, [{ from: "service/web", to: "service/db", open: 1 }], 5 * 60_000)
  assert.deepEqual(quiet[1], { ...web, seen: 0 })
  assert.equal(remember(quiet, [], 11 * 60_000).length, 1)
})
