import assert from "node:assert/strict"
import { test } from "node:test"
import type { VNode } from "preact"
import { renderToString } from "preact-render-to-string"
import { plan, policy } from "../../../mock/stacks"
import { session } from "../../data/api"
import { PlanView } from "../../parts/plan"
import { Operations } from "../volume"
import { DeployEntry } from "./deploys"
import { Rules } from "./policy"

const textOf = (part: VNode) =>
  renderToString(part)
    .replace(/<[^>]+>/g, " ")
    .replace(/\s+/g, " ")

test("a plan shows values as text", () => {
  assert.match(
    textOf(<PlanView plan={plan} />),
    /\+ Env.TITLE: &lt;b>sale.* replaces 2 tasks remove service shop_search/,
  )
})

test("viewers cannot return to a deploy", () => {
  const deploy = { Number: 2, Time: "", Author: "ci", Changed: ["web"], Unfinished: true }
  for (const role of ["admin", "operator", "viewer"] as const) {
    session.value = { user: "ann", role }
    const text = textOf(<DeployEntry stack="shop" deploy={deploy} newest={false} />)
    assert.match(text, /by ci .*not rolled out Changed: web/)
    assert.equal(text.includes("Return to 2"), role !== "viewer")
  }
})

test("a deploy shows its stored result", () => {
  const deploy = { Number: 2, Time: "", Author: "ci", Changed: [], Unfinished: true }
  for (const [more, want] of [
    [{ Result: "pending" }, /ci rolling out Changed/],
    [{ Result: "rolled_out" }, /ci rolled out Changed/],
    [{ Result: "failed", Why: "web exits" }, /ci failed : web exits Changed/],
    [{ Result: "replaced" }, /ci replaced before its result was known Changed/],
    [{ Result: "pending", Open: true }, /ci being sent $/],
    [{ Result: "failed", Incomplete: true }, /ci broke off Changed/],
  ] as const) {
    assert.match(textOf(<DeployEntry stack="shop" deploy={{ ...deploy, ...more }} newest />), want)
  }
})

test("rules are in force only if all nodes enforce them", () => {
  const stack = { name: "shop", services: [], networks: [], secrets: [], configs: [] }
  assert.match(
    textOf(<Rules stack={stack} policy={policy} />),
    /node5 .* shop_api · in force .* shop_db · confirmed by 2 of 3 .* shop_search · audit/,
  )
})

test("an operation has finished only when it is done", () => {
  for (const [Phase, want] of Object.entries({
    queued: /in progress/,
    starting: /in progress/,
    failed: /restore failed/,
    done: /finished/,
  })) {
    assert.match(
      textOf(<Operations all={[{ ID: "1", Action: "restore", Volumes: ["data"], Since: "", Phase }]} />),
      want,
    )
  }
})
