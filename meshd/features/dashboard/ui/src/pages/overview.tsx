import { useActivity } from "../data/activity"
import { count, number } from "../data/format"
import { findings, healthOf, isLost, isStale, worse } from "../data/health"
import { nodes, services } from "../data/stacks"
import { cluster, live } from "../data/state"
import type { Health, Service } from "../data/types"
import { Mark } from "../parts/health"
import { Page, Section } from "../parts/page"
import { link } from "../route"
import { RecentChanges } from "./changes"
import { NodeGrid } from "./nodegrid"
import { NodeTable } from "./nodes"
import { NoServices } from "./noservices"
import { ProblemList } from "./problem"
import { ServiceTable } from "./services"

/** Up to this many nodes are listed with their load. More are drawn as a grid. */
const listedNodes = 10
const listedServices = 10

const unknown: Health = { level: "unknown", says: "The state of the cluster is unknown" }

export function Overview() {
  useActivity()
  return (
    <Page title="Overview" heading={<Headline />} facts={<Summary />}>
      <ProblemList problems={findings.value} />
      <div class="columns">
        <div>
          <ServicePart />
          <NodePart />
        </div>
        <Section title="Last hour">
          <RecentChanges />
        </Section>
      </div>
    </Page>
  )
}

function Headline() {
  const known = live.headline.value.get("")
  const { level, says } = known && !isLost.value ? known : unknown
  return (
    <span class="verdict">
      <Mark level={level} size={24} />
      {says}
    </span>
  )
}

function Summary() {
  const ready = nodes.value.filter(n => n.state === "ready").length
  const { managers = 0, managersReachable = 0, version = "" } = cluster.value ?? {}
  // Only a leader keeps the states of nodes up to date.
  const states = !isStale.value
    ? `${number(ready)} of ${count(nodes.value.length, "node")} ready · ${managersReachable} of ${count(managers, "manager")} reachable`
    : `${count(nodes.value.length, "node")} · ${count(managers, "manager")}`
  const tasks = services.value.reduce((sum, s) => sum + (s.running ?? 0), 0)
  return (
    <>
      {states} · {count(tasks, "task")} {isStale.value ? "last seen" : "running"} · meshd {version}
    </>
  )
}

/** mostImportant returns the services that need a look first, then those that run, and then those at rest. */
function mostImportant(all: Service[]): Service[] {
  const rests = (s: Service) => Number(!s.running && worse(healthOf(s).level, "idle") >= 0)
  return all
    .toSorted((a, b) => rests(a) - rests(b) || worse(healthOf(a).level, healthOf(b).level))
    .slice(0, listedServices)
}

function ServicePart() {
  const all = services.value
  if (all.length === 0) return <NoServices />
  return (
    <Section title="Services" more={<a href={link(["services"])}>All {number(all.length)}</a>}>
      <ServiceTable rows={mostImportant(all)} narrow />
    </Section>
  )
}

function NodePart() {
  const all = nodes.value
  return (
    <Section title="Nodes" more={<a href={link(["nodes"])}>All {number(all.length)}</a>}>
      {all.length <= listedNodes ? <NodeTable rows={all} /> : <NodeGrid nodes={all} />}
    </Section>
  )
}
