import assert from "node:assert/strict"
import { test } from "node:test"
import { parse } from "yaml"
import { random } from "../../mock/cluster"
import { type Line, linesOf } from "./yaml"

const textOf = (lines: Line[]) => lines.map(l => l.text).join("\n")
const pieces = [
  ..."a1e0 :#-?*&!|>%@`'\"\\[]{},=~$._/\n\r\t\0\u0085\u2028\ufeffé😀",
  ..."yes No null true 0x1f 0o7 22:22 1e3 .inf 2026-01-02 5s --- __proto__ constructor".split(" "),
]
const next = random(1)
const some = <T>(make: () => T) => Array.from({ length: Math.floor(next() * 4) }, make)

test("a YAML parser reads every text back, as a key, a value and an item", () => {
  for (const text of [
    ...pieces,
    ...Array.from({ length: 500 }, () => some(() => pieces[Math.floor(next() * pieces.length)]).join("")),
  ]) {
    const file = textOf(linesOf({ map: { [text]: text }, list: [text] }))
    const value = text.split("$").join("$$")
    for (const version of ["1.1", "1.2"] as const) {
      assert.deepEqual(parse(file, { version }), { map: { [text]: value }, list: [value] }, file)
    }
  }
})

test("a comparison contains both versions", () => {
  const digit = () => Math.floor(next() * 3)
  const value = (depth: number): unknown =>
    depth === 0
      ? digit()
      : next() < 0.3
        ? some(() => ({ a: digit(), b: [1] }))
        : Object.fromEntries(some(() => [`k${digit()}`, value(depth - 1)]))
  for (let i = 0; i < 200; i++) {
    const [now, before] = [{ root: value(3) }, { root: value(3) }]
    const lines = linesOf(now, before)
    assert.deepEqual(parse(textOf(lines.filter(l => l.change !== "removed"))), now)
    assert.deepEqual(parse(textOf(lines.filter(l => l.change !== "added"))), before)
  }
})
