import assert from "node:assert/strict"
import { test } from "node:test"
import { link, linkTo, parse } from "./route"

test("a link leads to its page", () => {
  const { page, id, tab, params } = parse(link(["stacks", "a/b?c#d", "logs"], { find: "x&y", empty: "" }))
  assert.deepEqual([page, id, tab, [...params]], ["stacks", "a/b?c#d", "logs", [["find", "x&y"]]])
})

test("objects have pages", () => {
  assert.equal(linkTo("service/abc"), "#/services/abc")
  assert.equal(linkTo("cluster"), "#/nodes?show=managers")
})

test("broken and empty URLs are no error", () => {
  assert.equal(parse("#/nodes/%E0%A4%A").id, "%E0%A4%A")
  assert.equal(parse("").page, "")
})
