import { useActivity } from "../data/activity"
import { count, number } from "../data/format"
import { findings, healthOfNode, healthOfService, isComplete, levelOf, problems, worse } from "../data/health"
import { nodes, services } from "../data/stacks"
import { cluster } from "../data/state"
import type { Service } from "../data/types"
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

export function Overview() {
  useActivity()
  return (
    <Page title="Overview" heading={<Verdict />} facts={<Summary />}>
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

function Verdict() {
  const [first] = problems.value
  const silenced = findings.value.filter(p => p.silenced).length
  const doubt = silenced > 0 ? count(silenced, "silenced problem") : isComplete.value ? "" : "No known problems"
  return (
    <span class="verdict">
      <Mark level={first ? levelOf(first) : doubt ? "idle" : "ok"} size={24} />
      {first ? `${count(problems.value.length, "problem")} to look at` : doubt || "Everything is all right"}
    </span>
  )
}

function Summary() {
  const ready = nodes.value.filter(n => n.state === "ready").length
  const { managers = 0, managersReachable = 0, leader, version = "" } = cluster.value ?? {}
  // Only a leader keeps the states of nodes up to date.
  const states = leader
    ? `${number(ready)} of ${count(nodes.value.length, "node")} ready · ${managersReachable} of ${count(managers, "manager")} reachable`
    : `${count(nodes.value.length, "node")} · ${count(managers, "manager")} without a leader`
  const tasks = services.value.reduce((sum, s) => sum + (s.running ?? 0), 0)
  return (
    <>
      {states} · {count(tasks, "task")} running · meshd {version}
    </>
  )
}

/** mostImportant returns the services that need a look first, then the others by name. */
function mostImportant(all: Service[]): Service[] {
  if (all.length <= listedServices) return all
  const levels = new Map(all.map(s => [s, healthOfService(s).level]))
  return [...all].sort((a, b) => worse(levels.get(a) ?? "ok", levels.get(b) ?? "ok")).slice(0, listedServices)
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
      {all.length <= listedNodes ? <NodeTable rows={all} /> : <NodeGrid nodes={all} healthOf={healthOfNode} />}
    </Section>
  )
}
