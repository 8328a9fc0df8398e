import { findings } from "./health"
import { live } from "./state"
import type { Health } from "./types"

/** Route is a host name and a path that route to a service. The Go package meshd/routing defines it. */
export interface Route {
  Host: string
  Path: string
  Redirect?: string
  Service: string
  ServiceName: string
  Name: string
  Weight?: number
  Problem?: string
  Certificate: string
  CertificateProblem?: string
  Validity?: { NotBefore: string; NotAfter: string }
  Tasks?: { Well: boolean }[] | null
  Steps?: { Name: string; Text: string }[]
  /** Answers is set if the proxy responds by itself, so that the route needs no task. */
  Answers?: boolean
}

/** ProxyStatus is what the HTTP proxy of a node reports. */
export interface ProxyStatus {
  Routes?: Route[] | null
  Listeners?: { Address: string; Problem?: string }[] | null
  Problems?: { Name: string; Text: string }[] | null
}

/** routeHealth counts the tasks of a route. The level is that of its service in the list of problems. */
export function routeHealth(r: Route): Health {
  if (r.Redirect || r.Answers) return { level: "ok", says: "needs no task" }
  const level = live.problem.value.get(`service/${r.Service}`)?.level
  if (live.service.value.get(r.Service)?.sleeping) return { level: level ?? "idle", says: "sleeping" }
  const all = r.Tasks ?? []
  if (all.length === 0) return { level: level ?? "idle", says: "no task" }
  const healthy = all.filter(t => t.Well).length
  return {
    level: level ?? (healthy === all.length && !r.Problem ? "ok" : "busy"),
    says: `${healthy} of ${all.length} healthy`,
  }
}

/** certificateHealth returns the state of a route's certificate. The list has one problem for all certificates of a service. */
export function certificateHealth(r: Route): Health {
  const level = findings.value.find(p => p.check === "https" && p.about === `service/${r.Service}`)?.level
  if (level && level !== "note") return { level, says: "needs attention" }
  if (r.Certificate === "own") return { level: "ok", says: "from a secret" }
  if (r.Certificate === "ready") return { level: "ok", says: "issued" }
  return r.Certificate === "ordered" ? { level: "busy", says: "ordered" } : { level: "idle", says: "none" }
}

/** problemsOf returns what the proxy remarks on ports, labels, routes and certificates, each of them once. */
export function problemsOf({ Listeners, Problems, Routes }: ProxyStatus): string[] {
  const about = (name: string, text?: string) => (text ? [name ? `${name}: ${text}` : text] : [])
  return [
    ...new Set([
      ...(Listeners ?? []).flatMap(l => about(l.Address, l.Problem)),
      ...(Problems ?? []).flatMap(p => about(p.Name, p.Text)),
      ...(Routes ?? []).flatMap(r => [...about(r.Host + r.Path, r.Problem), ...about(r.Host, r.CertificateProblem)]),
    ]),
  ]
}
