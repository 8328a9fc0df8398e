import assert from "node:assert/strict"
import { test } from "node:test"
import { changesOf, type SwarmEvent } from "./events"

let time = 0

function event(Type: string, Action: string, name: string, attributes: Record<string, string> = {}): SwarmEvent {
  return { Type, Action, Actor: { ID: name, Attributes: { name, ...attributes } }, timeNano: ++time * 1e9 }
}

test("events become sentences, the newest first", () => {
  const changes = changesOf([
    event("service", "create", "web"),
    event("service", "update", "web", { "replicas.old": "2", "replicas.new": "5" }),
    event("service", "update", "web", { "image.old": "nginx:1", "image.new": "nginx:2@sha256:0123" }),
    event("service", "update", "web", { "updatestate.old": "updating", "updatestate.new": "paused" }),
    event("node", "update", "node3", { "state.old": "ready", "state.new": "down" }),
    event("network", "remove", "back"),
  ])
  assert.deepEqual(
    changes.map(c => `${c.name} ${c.says}`),
    [
      "back was removed",
      "node3 is down",
      "web stopped updating, because new tasks fail",
      "web gets the image nginx:2",
      "web was scaled from 2 to 5",
      "web was created",
    ],
  )
  assert.equal(changes[1]?.level, "error")
})

test("events that say nothing new are left out", () => {
  const names = (events: SwarmEvent[]) => changesOf(events).map(c => `${c.name} ${c.says}`)
  const created = event("service", "create", "web")
  const completed = event("service", "update", "web")
  time += 60
  const changed = event("service", "update", "web")
  time += 60
  const again = event("service", "update", "web")
  assert.deepEqual(names([created, completed, changed, again]), ["web was changed", "web was created"])
})
