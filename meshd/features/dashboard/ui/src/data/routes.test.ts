import assert from "node:assert/strict"
import { test } from "node:test"
import { certificateHealth, problemsOf, type Route, routeHealth } from "./routes"
import { apply, live } from "./state"

const route: Route = { Host: "a.example", Path: "/", Service: "s", ServiceName: "web", Name: "", Certificate: "ready" }

test("only the list of problems judges a route and its certificate", () => {
  const r = { ...route, Tasks: [{ Well: true }] }
  const p = { about: "service/s", level: "error", check: "https", says: "" }
  apply(live, "state", { objects: { "problem/service/s": p, "finding/1": p } })
  assert.deepEqual([routeHealth(r).level, certificateHealth(r).level], ["error", "error"])
  apply(live, "state", {})
  assert.deepEqual([routeHealth(r).level, certificateHealth(r).level], ["ok", "ok"])
})

test("a failed order is listed once for all paths", () => {
  const r = { ...route, Certificate: "ordered", CertificateProblem: "no DNS record" }
  assert.deepEqual(problemsOf({ Routes: [r, { ...r, Path: "/api" }], Problems: null }), ["a.example: no DNS record"])
})

test("a route needs healthy tasks, unless it redirects", () => {
  const cases = [{ Tasks: null }, { Tasks: [{ Well: true }, { Well: false }] }, { Redirect: "b.example" }]
  assert.deepEqual(
    cases.map(more => routeHealth({ ...route, ...more }).level),
    ["idle", "busy", "ok"],
  )
})
