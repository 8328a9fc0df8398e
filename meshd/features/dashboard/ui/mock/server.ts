// A development server for the page, without a cluster. It serves dist/ and a made-up cluster on 127.0.0.1:
//
//	npm run mock -- [small|medium|large|empty|viewer|login]

import { readFileSync } from "node:fs"
import { createServer, type IncomingMessage, type ServerResponse } from "node:http"
import type { Service } from "../src/data/types"
import { activityOf, requestsOf } from "./activity"
import { empty, large, medium, type State, small, tasksOf } from "./cluster"
import { events, inspect, update } from "./docker"
import { peersOf, routesOf, usageOf, volumesOf } from "./reports"
import { mergedLogs, stackReply } from "./stacks"

const port = Number(process.env.PORT ?? 8090)
const kind = process.argv[2] ?? "small"
const state: State = ({ medium, large, empty }[kind] ?? small)()
const listeners = new Set<ServerResponse>()
const session = { user: kind === "viewer" ? "guest" : "ann", role: kind === "viewer" ? "viewer" : "admin" }
let signedIn = kind !== "login"

const types: Record<string, string> = {
  html: "text/html; charset=utf-8",
  js: "text/javascript",
  css: "text/css",
  svg: "image/svg+xml",
  txt: "text/plain",
}

function file(name: string, response: ServerResponse) {
  try {
    const content = readFileSync(`dist/${name}`)
    response.setHeader("Content-Type", types[name.split(".").pop() ?? ""] ?? "").end(content)
  } catch {
    response.writeHead(404).end()
  }
}

const json = (response: ServerResponse, value: unknown, status = 200) =>
  response.writeHead(status, { "Content-Type": "application/json" }).end(JSON.stringify(value))

const send = (response: ServerResponse, type: string, data: unknown) =>
  response.write(`event: ${type}\ndata: ${JSON.stringify(data)}\n\n`)

function startStream(request: IncomingMessage, response: ServerResponse, every: number, tick: () => void) {
  response.writeHead(200, { "Content-Type": "text/event-stream" })
  const timer = setInterval(tick, every)
  request.on("close", () => {
    clearInterval(timer)
    listeners.delete(response)
  })
}

function live(request: IncomingMessage, response: ServerResponse, params: URLSearchParams) {
  startStream(request, response, 3_000, () => response.write(":\n"))
  const [service, node] = [params.get("service"), params.get("node")]
  if (!service && !node) {
    listeners.add(response)
    send(response, "state", { objects: Object.fromEntries(state) })
    return
  }
  const services = [...state].filter(([key]) => key === `service/${service}` || (node && key.startsWith("service/")))
  const tasks = services.flatMap(([, s]) => tasksOf(state, s as Service)).filter(t => !node || t.node === node)
  send(response, "state", { objects: Object.fromEntries(tasks.map(t => [`task/${t.id}`, t])) })
}

async function body(request: IncomingMessage) {
  const chunks: Buffer[] = []
  for await (const chunk of request) chunks.push(chunk)
  return JSON.parse(Buffer.concat(chunks).toString() || "{}")
}

async function api(request: IncomingMessage, response: ServerResponse, path: string, params: URLSearchParams) {
  if (path === "mesh/dashboard/live") return live(request, response, params)
  if (path === "mesh/dashboard/activity") {
    startStream(request, response, 5_000, () => send(response, "activity", activityOf(state)))
    return send(response, "activity", activityOf(state))
  }
  if (path === "mesh/requests")
    return json(response, requestsOf(state.get(`service/${params.get("service")}`) as Service))
  if (path === "mesh/dashboard/drain") return json(response, { Move: ["shop_web.1"], Stop: ["node-exporter"] })
  if (path === "mesh/members") return json(response, [])
  if (path.startsWith("mesh/remains/")) return json(response, { Items: [] })
  if (path === "mesh/http") return json(response, routesOf(state))
  if (path === "mesh/volumes") return json(response, volumesOf(state))
  if (path === "mesh/usage") return json(response, usageOf(state, params.get("service")))
  if (path === "events") return response.end(events(state))
  if (path.endsWith("/net/peers")) return json(response, peersOf(state, path.split("/")[2]))
  if (path === "mesh/net/checks") {
    const hosts = ["node1", "node2", "node3"]
    const ejected = [
      {
        Service: "shop_api",
        Task: "shop_api.2",
        Addr: "10.11.0.6",
        Why: "port 8080/tcp refused 3 times in a row",
        Seconds: 12,
      },
    ]
    return json(response, {
      Reports: hosts.map((Hostname, i) => ({ Node: Hostname, Hostname, Ejected: i === 1 ? ejected : [] })),
    })
  }
  if (path.endsWith("/explain")) {
    const reason = "insufficient memory: 24 GB are reserved, 22 GB are free"
    return json(response, {
      Nodes: [1, 2, 3].map(i => ({ Hostname: `node${i}`, Reasons: i === 3 ? ["the node is drained"] : [reason] })),
    })
  }
  if (path === "mesh/logs")
    return params.has("follow") ? response.write(mergedLogs(params)) : response.end(mergedLogs(params))
  const reply = path.startsWith("mesh/") && stackReply(path, params, await body(request))
  if (reply) return json(response, reply)
  if (request.method === "POST") {
    const key = update(state, path, await body(request), params.get("rollback") === "previous")
    for (const l of listeners) send(l, "change", { objects: { [key]: state.get(key) } })
    return json(response, {})
  }
  const found = inspect(state, path)
  return found ? json(response, found) : json(response, { message: `no such object: ${path}` }, 404)
}

/** advance moves updates on, so that the page has something to show. */
function advance() {
  const objects: Record<string, unknown> = {}
  for (const [key, o] of state) {
    if (!key.startsWith("service/")) continue
    const s = o as Service
    if (s.update && s.update.state !== "completed") {
      const updated = (s.update.updated ?? 0) + 1
      const done = updated >= (s.update.total ?? 0)
      state.set(key, { ...s, update: { ...s.update, updated, ...(done ? { state: "completed" } : {}) } })
    } else if ((s.running ?? 0) < (s.wanted ?? 0) && !s.sleeping && !state.has(`problem/${key}`))
      state.set(key, { ...s, running: (s.running ?? 0) + 1 })
    else if ((s.running ?? 0) > (s.wanted ?? 0)) state.set(key, { ...s, running: (s.running ?? 0) - 1 })
    else continue
    objects[key] = state.get(key)
  }
  if (Object.keys(objects).length > 0) for (const l of listeners) send(l, "change", { objects })
}

const server = createServer(async (request, response) => {
  const url = new URL(request.url ?? "/", "http://localhost")
  const path = url.pathname.slice(1)
  if (path === "session") {
    if (request.method === "POST") signedIn = (await body(request)).password === "secret"
    if (request.method === "DELETE") signedIn = false
    return signedIn ? json(response, session) : json(response, { message: "sign in first" }, 401)
  }
  if (!path.startsWith("api/")) return file(path || "index.html", response)
  if (!signedIn) return json(response, { message: "sign in first" }, 401)
  await api(request, response, path.slice(4), url.searchParams)
})

setInterval(advance, 4_000)
server.listen(port, "127.0.0.1", () => console.log(`http://127.0.0.1:${port}/ shows a ${kind} cluster`))
