import assert from "node:assert/strict"
import { beforeEach, test } from "node:test"
import type { VNode } from "preact"
import { renderToString } from "preact-render-to-string"
import { addProblem, empty, type State, small } from "../../mock/cluster"
import { routesOf, volumesOf } from "../../mock/reports"
import { edges } from "../data/activity"
import { session } from "../data/api"
import { apply, live } from "../data/state"
import type { Service } from "../data/types"
import { parse, route } from "../route"
import { CurrentPage } from "."
import { RouteList } from "./routes"
import { UsageCharts, UsageNote } from "./usage"
import { VolumeList } from "./volumes"

/** show returns the text of a page, and its HTML. */
function show(state: State, url: string) {
  apply(live, "state", { objects: Object.fromEntries(state) })
  route.value = parse(url)
  return render(<CurrentPage {...route.value} />)
}

function render(part: VNode) {
  const html = renderToString(part)
  return { html, text: html.replace(/<[^>]+>/g, " ").replace(/\s+/g, " ") }
}

const idOf = (name: string) => [...small()].find(([, o]) => (o as Service).name === name)?.[0].split("/")[1] ?? ""

beforeEach(() => {
  session.value = { user: "ann", role: "admin" }
})

test("the overview names each problem with its next step", () => {
  const { text } = show(small(), "")
  assert.match(text, /3 problems to look at/)
  assert.match(text, /shop_search The image .* does not exist .* Check its name and tag/)
  assert.match(text, /node5 The node is down/)
})

test("a service shows its problems and those that affect it, and viewers cannot silence them", () => {
  const about = `service/${idOf("shop_web")}`
  const state = addProblem(small(), { about, level: "warning", says: "It is slow.", output: "<b>late</b>" })
  addProblem(state, {
    about: "cluster",
    level: "error",
    says: "A cause.",
    effects: [{ about, level: "error", says: "It waits." }],
  })
  const page = () => show(state, `#/services/${idOf("shop_web")}`).text
  assert.match(page(), /A cause. It waits. Silence It is slow. &lt;b>late/)
  session.value = { user: "vic", role: "viewer" }
  assert.doesNotMatch(page(), /Silence/)
})

test("an empty cluster tells how to create the first service", () => {
  const { text } = show(empty(), "")
  assert.match(text, /Everything is all right/)
  assert.match(text, /docker service create --name web/)
})

test("names of users stay text on every page", () => {
  const markup = "<b>markup</b>"
  const id = idOf(`${markup} & "quotes"`)
  for (const url of ["#/", "#/services", `#/services/${id}`, "#/map", "#/map?as=table", `#/map?at=service/${id}`]) {
    const { html } = show(small(), url)
    assert.ok(!html.includes(markup), `${url} contains markup of a user`)
    assert.ok(html.includes("&lt;b>markup&lt;/b>"), `${url} does not show the service`)
  }
})

test("a line of the map leads to the service that is called", () => {
  const to = `service/${idOf("shop_web")}`
  edges.value = [{ from: "outside", to, rate: 2, seen: 0 }]
  const { html } = show(small(), "#/map")
  assert.ok(html.includes(`<a href="#/map?at=${encodeURIComponent(to)}" tabindex="-1">`), html)
})

test("failures are red only if a problem affects their service", () => {
  for (const name of ["shop_web", "shop_api", "wiki", "report"]) {
    const about = `service/${idOf(name)}`
    edges.value = [{ from: "outside", to: about, rate: 2, failures: 1, seen: 0 }]
    const { html } = show(small(), "#/map")
    assert.match(html, /1\/s fail/)
    assert.doesNotMatch(html, /class="failing/)
    assert.doesNotMatch(show(small(), "#/map?as=table").html, /class="error"/)
    const problem = { about, level: "warning", says: "Requests fail." } as const
    for (const p of [problem, { ...problem, about: "cluster", effects: [problem] }]) {
      const state = addProblem(small(), p)
      assert.match(show(state, "#/map").html, /class="failing/)
      assert.match(show(state, "").text, /4 problems to look at/)
    }
  }
})

test("every kind of object has a page", () => {
  const cases = {
    [`#/services/${idOf("shop_api")}`]: /Update in progress 2 of 6 tasks/,
    [`#/nodes/${idOf("node1")}`]: /leader · 10\.0\.0\.0/,
    [`#/networks/${idOf("shop_back")}`]: /encrypted, internal.* shop_db/,
    "#/stacks/shop": /shop_web .* shop_db-password .* shop_nginx\.conf/,
    "#/secrets": /smtp-key mailer/,
    "#/configs": /shop_nginx\.conf shop_web/,
    "#/nodes": /node5 down/,
    "#/services/gone": /This service does not exist/,
  }
  for (const [url, want] of Object.entries(cases)) assert.match(show(small(), url).text, want)
})

test("each role sees only its actions", () => {
  const url = `#/services/${idOf("shop_web")}`
  assert.match(show(small(), url).text, /Scale .*Restart .*Update image .*Roll back/)
  session.value = { user: "dan", role: "deployer", stacks: ["shop"] }
  assert.match(show(small(), url).text, /Update image/)
  session.value = { user: "olga", role: "operator" }
  assert.match(show(small(), url).text, /Scale +Restart +Roll back/)
  session.value = { user: "guest", role: "viewer" }
  assert.doesNotMatch(show(small(), url).text, /Scale|Restart|Roll back/)
})

test("routes and volumes name their services", () => {
  show(small(), "")
  assert.match(
    render(<RouteList status={routesOf(small())} />).text,
    /shop\.example\.com\/ shop_web 2 of 2 healthy issued \d{4}-/,
  )
  assert.match(
    render(<VolumeList all={volumesOf(small())} />).text,
    /node1 available shop_db 4\.2 GB .* node down legacy \(removed\) – none .* backup failed shop_db – \d.* ago/,
  )
})

test("what was not measured is a gap, not a zero", () => {
  const History = { CPU: [0, 1, 0, 2, 0], Memory: [1, 0, 0, 2 ** 29, 0] } // some kernels do not count memory
  const report = {
    Step: 10,
    Services: [{ ID: "s", Measured: 0, CPU: 0, Memory: 0, CPULimit: 2, History }],
    Missing: [{ Node: "node3", Reason: "down" }],
  }
  const { html, text } = render(<UsageCharts report={report} id="s" />)
  assert.match(html, /d="M3560 100h0L3570 50M3590 0h0"/)
  assert.match(text, /CPU – peak 200 % · limit 200 % .* Memory – peak 512 MiB/)
  const busier = { ...report, Services: [{ ID: "s", Measured: 1, CPU: 3, Memory: 1, History }] }
  assert.match(render(<UsageCharts report={busier} id="s" />).text, /CPU 300 % peak 300 %/)
  assert.match(render(<UsageNote usage={{ value: report }} />).text, /incomplete for node3 \(down\)/)
})

test("floating addresses show their nodes, and their problems lead to them", () => {
  assert.match(show(small(), "#/networks").text, /192.0.2.10 active node2 node1, node3/)
  assert.doesNotMatch(show(empty(), "#/networks").text, /Floating/)
  const about = "address/192.0.2.10"
  const state = addProblem(small(), { about, level: "error", says: "No node holds it.", advice: "" })
  assert.match(show(state, "").html, /href="#\/networks">192.0.2.10</)
})
