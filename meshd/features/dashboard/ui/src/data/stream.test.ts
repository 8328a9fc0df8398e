import assert from "node:assert/strict"
import { before, test } from "node:test"
import type { ServerEvent } from "./sse"
import { retryDelay, Stream, type StreamState } from "./stream"

before(() => {
  Object.assign(globalThis, {
    window: new EventTarget(),
    document: Object.assign(new EventTarget(), { hidden: false }),
  })
})

/** serve answers each request with the next response. */
function serve(...responses: Response[]) {
  globalThis.fetch = async () => responses.shift() ?? Promise.reject(new TypeError("no connection"))
}

test("a stream that ends is lost, and goes on after a new connection", async () => {
  const refusal = new Response('{"message":"no leader"}', { status: 503 })
  serve(new Response("event: state\ndata: 1\n\n"), refusal, new Response("event: state\ndata: 2\n\n"))
  const got: string[] = []
  let waiting: (() => void) | undefined
  const onState = (state: StreamState) => {
    got.push(state.is === "lost" ? `lost: ${state.reason}` : state.is)
    if (state.is === "lost") waiting?.()
  }
  const untilLost = () => new Promise<void>(resolve => (waiting = resolve))

  let lost = untilLost()
  const stream = new Stream("./events", (e: ServerEvent) => got.push(e.data), onState)
  for (let i = 0; i < 2; i++) {
    await lost
    lost = untilLost()
    stream.retry()
  }
  await lost
  stream.close()
  const ended = "lost: The server closed the connection."
  assert.deepEqual(got, ["connecting", "open", "1", ended, "lost: no leader", "open", "2", ended])
})

test("the time between attempts doubles up to five seconds", () => {
  const delays = [1, 2, 3, 10].map(failures => retryDelay(failures, 1))
  assert.deepEqual(delays, [1000, 2000, 4000, 5000])
  assert.equal(retryDelay(1, 0), 750)
})
