import assert from "node:assert/strict"
import { test } from "node:test"
import { changeImage, rollBack, setAvailability } from "./change"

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

test("an action keeps a change that came in between", async () => {
  const accepted = serve({ Role: "worker" }, { Role: "manager" })
  await setAvailability("a", "drain")
  assert.deepEqual(accepted, [{ Role: "manager", Availability: "drain" }])
})

test("a new image returns the note on which one is used", async () => {
  const service = { Spec: { TaskTemplate: { ContainerSpec: {} } }, Version: { Index: 1 } }
  globalThis.fetch = async (url, init) => {
    if (String(url).includes("distribution")) return new Response("", { status: 404 })
    return new Response(JSON.stringify(init?.body ? { Warnings: ["local image"] } : service))
  }
  assert.deepEqual(await changeImage("a", "app"), ["local image"])
})

test("a rollback tries again only for the same spec", async () => {
  const accepted = serve({ Name: "a" }, { Name: "a" })
  await rollBack("a")
  assert.equal(accepted.length, 1)
  serve({ Name: "a" }, { Name: "b" })
  await assert.rejects(rollBack("a"), /just changed/)
})
