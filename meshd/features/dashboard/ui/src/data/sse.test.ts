import assert from "node:assert/strict"
import { test } from "node:test"
import { eventParser, type ServerEvent } from "./sse"

function parse(...chunks: string[]): ServerEvent[] {
  const events: ServerEvent[] = []
  const feed = eventParser(e => events.push(e))
  for (const c of chunks) feed(c)
  return events
}

test("events arrive in any chunks", () => {
  const text =
    ': hello\nevent: state\ndata: {"a": 1}\n\n:\n\nevent: change\r\ndata: x\r\ndata: y: z\r\n\r\ndata:last\n\n'
  const want = [
    { type: "state", data: '{"a": 1}' },
    { type: "change", data: "x\ny: z" },
    { type: "message", data: "last" },
  ]
  assert.deepEqual(parse(text), want)
  assert.deepEqual(parse(...text), want)
})

test("an event without its end is not emitted", () => {
  assert.deepEqual(parse("event: state\ndata: 1\n"), [])
})
