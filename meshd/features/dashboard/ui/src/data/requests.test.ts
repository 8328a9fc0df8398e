import assert from "node:assert/strict"
import { type TestContext, test } from "node:test"
import { mergedLogs, plan } from "../../mock/stacks"
import { startRestore } from "./backups"
import { startRollback } from "./deploys"
import { type LogLine, searchLogs } from "./logs"

/** serve responds to all requests with one value, and returns the bodies of those that are no dry run. */
function serve(t: TestContext, reply: unknown) {
  const changes: unknown[] = []
  t.mock.method(globalThis, "fetch", async (_: string, init: RequestInit) => {
    const body = JSON.parse(String(init.body))
    if (!body.DryRun) changes.push(body)
    return new Response(JSON.stringify(reply))
  })
  return changes
}

test("a rollback does only what the user has seen", async t => {
  const changes = serve(t, { Number: 4, Plan: plan })
  await assert.rejects(startRollback("shop", { Number: 4, Plan: { Objects: [] } }), /nothing was rolled back/)
  await startRollback("shop", { Number: 4, Plan: plan })
  assert.deepEqual(changes, [{ Number: 4 }])
})

test("a restore does only what the user has seen", async t => {
  const backup = { ID: "b1", Volume: "data", Size: 1 }
  const now = { Backups: [backup], NodeID: "n1", Hostname: "node1", Effects: ["Service db stops."] }
  const changes = serve(t, now)
  await assert.rejects(startRestore(backup, { ...now, NodeID: "n2" }), /nothing was restored/)
  await assert.rejects(startRestore(backup, { ...now, Effects: [] }), /nothing was restored/)
  await startRestore(backup, now)
  assert.deepEqual(changes, [{ ID: "b1", To: "n1", Replace: true }])
})

test("a search takes text literally, and names silent nodes", async t => {
  t.mock.method(
    globalThis,
    "fetch",
    async (url: string) => new Response(mergedLogs(new URLSearchParams(url.split("?")[1]))),
  )
  const lines: LogLine[] = []
  await searchLogs(
    { stack: "shop", text: "RESET (att" },
    { tail: 10, follow: false },
    l => lines.push(l),
    new AbortController().signal,
  )
  const sources = new Set(lines.map(l => (l.stream === "error" ? l.text : l.source)))
  assert.deepEqual([...sources], ["node node5 does not respond", "shop_api.1"])
})
