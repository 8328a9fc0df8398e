import assert from "node:assert/strict"
import { test } from "node:test"
import { insert, joiner, type LogLine, lastLines } from "./logs"

test("the parts of a long line are joined, also inside a character", () => {
  const lines: LogLine[] = []
  const add = joiner((line, isNew) => isNew && lines.push(line))
  const bytes = Buffer.from("a€b")
  add({ Task: "t1", Bytes: bytes.subarray(0, 2).toString("base64"), Partial: true })
  add({ Task: "t2", Text: "\u001b[31mother\u001b[0m\r" })
  add({ Task: "t1", Bytes: bytes.subarray(2).toString("base64") })
  add({ Task: "t1", Text: "next" })
  assert.deepEqual(
    lines.map(l => l.text),
    ["a€b", "other", "next"],
  )
})

test("lines are sorted by time, and equal times keep their order", () => {
  const all: LogLine[] = []
  for (const [time, text] of [
    ["2", "a"],
    ["4", "b"],
    ["3", "c"],
    ["4", "d"],
    ["", "e"],
  ]) {
    insert(all, { id: 0, source: "", node: "", stream: "stdout", time: time ?? "", text: text ?? "" })
  }
  assert.equal(all.map(l => l.text).join(""), "acbde")
})

test("the last line needs no line break", async t => {
  t.mock.method(globalThis, "fetch", async () => new Response('{"Text":"starting"}\n{"Text":"panic","Partial":true}\n'))
  const lines = await lastLines("t", 5, new AbortController().signal)
  assert.equal(lines.map(l => l.text).join("|"), "starting|panic")
})
