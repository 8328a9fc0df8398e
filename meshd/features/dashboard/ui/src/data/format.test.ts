import assert from "node:assert/strict"
import { test } from "node:test"
import { byName, bytes, count, duration, imageName, rate } from "./format"

test("sizes", () => {
  assert.deepEqual([0, 999, 1500, 16_777_216_000, 999_700_000].map(bytes), ["0 B", "999 B", "1.5 kB", "17 GB", "1 GB"])
})

test("counts and rates", () => {
  assert.deepEqual([count(1, "task"), count(1000, "task")], ["1 task", "1,000 tasks"])
  assert.deepEqual(
    [0, 0.01, 1.26, 1234.5].map(n => rate(n)),
    ["0/s", "< 0.1/s", "1.3/s", "1,235/s"],
  )
})

test("durations", () => {
  const hour = 3_600_000
  assert.deepEqual([-5, 59_999, 60_000, 47 * hour, 48 * hour].map(duration), ["0 s", "59 s", "1 min", "47 h", "2 d"])
})

test("images are shown without their digest", () => {
  assert.equal(imageName("registry:5000/shop/web:1.2@sha256:0123456789abcdef"), "registry:5000/shop/web:1.2")
  assert.equal(imageName("registry:5000/web@sha256:0123456789abcdef"), "registry:5000/web@0123456789ab")
  assert.equal(imageName("nginx"), "nginx")
})

test("names sort by their numbers", () => {
  assert.deepEqual(["web.10", "web.2", "api"].sort(byName), ["api", "web.2", "web.10"])
})
