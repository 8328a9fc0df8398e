import assert from "node:assert/strict"
import { test } from "node:test"
import { update } from "./change"

/** serve returns one of the specs to each read, and accepts an update only for the last. It returns the accepted updates. */
function serve(...specs: object[]) {
  const accepted: unknown[] = []
  let reads = 0
  globalThis.fetch = async (url, init) => {
    if (!init?.body) return new Response(JSON.stringify({ Spec: specs[reads++], Version: { Index: reads } }))
    if (!String(url).endsWith(`version=${specs.length}`)) return new Response("update out of sequence", { status: 500 })
    accepted.push(JSON.parse(String(init.body)))
    return new Response("")
  }
  return accepted
}

const seen = { path: "services/a", Spec: { Name: "a" }, Version: { Index: 0 } }

test("an action tries again if only the version has changed", async () => {
  const accepted = serve({ Name: "a" }, { Name: "a" })
  await update(seen, spec => ({ ...spec, Name: "c" }))
  assert.deepEqual(accepted, [{ Name: "c" }])
})

test("an action is refused if the spec is not the one that the user has seen", async () => {
  for (const specs of [[{ Name: "b" }], [{ Name: "a" }, { Name: "b" }]]) {
    const accepted = serve(...specs)
    await assert.rejects(
      update(seen, spec => spec),
      /has changed since/,
    )
    assert.deepEqual(accepted, [])
  }
})
