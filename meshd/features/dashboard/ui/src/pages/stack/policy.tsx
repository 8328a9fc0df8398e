import { query } from "../../data/api"
import type { Stack } from "../../data/stacks"
import type { Health } from "../../data/types"
import { Facts } from "../../parts/facts"
import { Status } from "../../parts/health"
import { usePolled } from "../../parts/load"
import { Pending, Warnings } from "../../parts/states"

/** Policy is the response of /mesh/policy. */
export interface Policy {
  Workloads: Workload[]
  Restricted?: string[]
  Missing?: { Hostname: string; Reason: string; Error?: string }[]
  Held?: string[]
  Warnings?: string[]
}

interface Workload {
  ID: string
  Name: string
  Mode: string
  Origin?: string
  From: Rule[]
  To: Rule[]
  Nodes: number
  Acknowledged: number
  Partial?: boolean
  Warnings?: string[]
}

type Rule = { Rule: string; Implied?: boolean; Problem?: string }

function healthOf(w: Workload): Health {
  if (w.Acknowledged < w.Nodes) return { level: "warning", says: `confirmed by ${w.Acknowledged} of ${w.Nodes} nodes` }
  if (w.Mode !== "enforce") return { level: "idle", says: `${w.Mode}: the rules refuse nothing` }
  return w.Partial ? { level: "warning", says: "partly in force" } : { level: "ok", says: "in force" }
}

const rules = (all: Rule[]) =>
  all.map(r => (
    <p key={r.Rule}>
      <code>{r.Rule}</code> {r.Implied && "(implied)"} <span class="error">{r.Problem}</span>
    </p>
  ))

export function StackPolicy({ stack }: { stack: Stack }) {
  const found = usePolled<Policy>(`mesh/policy?${query({ name: `stack/${stack.name}`, "if-used": 1 })}`, 5)
  return found.value ? <Rules stack={stack} policy={found.value} /> : <Pending of={found} what="the policy" />
}

export function Rules({ stack, policy: p }: { stack: Stack; policy: Policy }) {
  const open = stack.services.filter(s => !p.Workloads.some(w => w.ID === s.id)).map(s => s.name)
  return (
    <>
      <Warnings
        texts={p.Held?.map(name => `The new version of ${name} has not started, so its earlier rules apply.`)}
      />
      <Warnings texts={p.Missing?.map(n => `Node ${n.Hostname} has not confirmed the rules: ${n.Error ?? n.Reason}`)} />
      <Warnings texts={p.Warnings} />
      <ul class="entries">
        {p.Workloads.map(w => (
          <li key={w.ID}>
            <strong>{w.Name}</strong> · <Status {...healthOf(w)} />
            <Facts facts={{ "Accepts from": rules(w.From), "Connects to": rules(w.To), "Default of": w.Origin }} />
            <Warnings texts={w.Warnings} />
          </li>
        ))}
        {open.length > 0 && <li>Without rules, and open to everything on their networks: {open.join(", ")}</li>}
        {p.Restricted && <li>Restricted in the whole cluster: {p.Restricted.join(", ")}</li>}
      </ul>
    </>
  )
}
