import assert from "node:assert/strict"
import { before, test } from "node:test"
import { find } from "./search"
import { apply, live } from "./state"

before(() => {
  apply(live, "state", {
    objects: {
      "service/s1": {
        id: "s1",
        name: "shop_web",
        stack: "shop",
        image: "nginx:1.27@sha256:00",
        ports: [{ published: 8080 }],
      },
      "service/s2": { id: "s2", name: "web", image: "caddy", hosts: ["www.example.com"] },
      "node/n1": { id: "n1", name: "worker-1", addr: "10.0.0.7" },
      "secret/p1": { id: "p1", name: "web-password" },
    },
  })
})

const names = (text: string) => find(text).map(e => e.name)

test("exact names come first, then beginnings, then words", () => {
  assert.deepEqual(names("web"), ["web", "web-password", "shop_web"])
})

test("tasks, ports, addresses, images and host names lead to their object", () => {
  assert.deepEqual(names("web.3"), ["web"])
  assert.deepEqual(names("8080"), ["shop_web"])
  assert.deepEqual(names("10.0.0.7"), ["worker-1"])
  assert.deepEqual(names("nginx"), ["shop_web"])
  assert.deepEqual(find("example.com"), [{ kind: "service", id: "s2", name: "web", detail: "www.example.com" }])
})

test("stacks are found, and an empty text finds nothing", () => {
  assert.deepEqual(find("shop")[0], { kind: "stack", id: "shop", name: "shop" })
  assert.deepEqual(find(" "), [])
})
