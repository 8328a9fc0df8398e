import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { test } from "node:test"
import { docker, quote } from "./command"

test("plain words are not quoted", () => {
  assert.equal(docker("service", "scale", "web=3"), "docker service scale web=3")
})

test("a shell reads each word as it was", () => {
  const words = ["it's", "a b", "$(id)", "`id`", "", "a\nb", "*", "~", "#x", "\\", '"', "é", "a;b", "!x", "-x"]
  const script = `printf '%s\\0' ${words.map(quote).join(" ")}`
  assert.deepEqual(execFileSync("sh", ["-c", script], { encoding: "utf8" }).split("\0").slice(0, -1), words)
})
