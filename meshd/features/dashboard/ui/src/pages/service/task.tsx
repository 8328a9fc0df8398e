import { SquareTerminal } from "lucide"
import { get, mayDeploy } from "../../data/api"
import { count, imageName } from "../../data/format"
import { live } from "../../data/state"
import { stateOf } from "../../data/tasks"
import type { Task } from "../../data/types"
import { openDialog } from "../../parts/dialog"
import { Facts } from "../../parts/facts"
import { Status } from "../../parts/health"
import { Icon } from "../../parts/icon"
import { useLoaded } from "../../parts/load"
import { Failed, Loading } from "../../parts/states"
import { Ago } from "../../parts/time"
import { link } from "../../route"
import { Shell } from "../../terminal/shell"

const waiting = ["new", "pending"]

const LogsLink = ({ task: { id, service } }: { task: Task }) => (
  <a href={link(["services", service ?? "", "logs"], { task: id })}>Logs</a>
)

/** TaskDetails shows the newest task of a slot, and what can be done with it. */
export function TaskDetails({ task }: { task: Task }) {
  const { id, state, exitCode } = task
  return (
    <div class="task">
      <Facts
        facts={{
          "Exit code": exitCode ? String(exitCode) : "",
          Created: <Ago time={task.created} />,
          Image: task.image && imageName(task.image),
          Addresses: task.addresses?.join(", "),
          ID: <code>{id}</code>,
        }}
      />
      {!task.error && task.message && task.message !== "started" && <p class="quiet-text">{task.message}</p>}
      <div class="actions">
        {task.container && <LogsLink task={task} />}
        {mayDeploy(live.service.value.get(task.service ?? "")?.stack) &&
          ["running", "sleeping"].includes(task.health.says) && (
            <button type="button" class="quiet" onClick={() => openDialog(<Shell task={task} />)}>
              <Icon of={SquareTerminal} /> Open a shell
            </button>
          )}
      </div>
      {waiting.includes(state) && <Explanation id={id} />}
    </div>
  )
}

/** EarlierTasks lists the tasks that ran in a slot before. */
export const EarlierTasks = ({ tasks }: { tasks: Task[] }) => (
  <div class="earlier">
    <h2>Before</h2>
    <ul>
      {tasks.map(t => (
        <li key={t.id}>
          <Status {...stateOf(t)} />
          <span>
            {t.error ?? t.message}
            {t.exitCode ? ` (exit code ${t.exitCode})` : ""}
          </span>
          <span>{nodeName(t)}</span>
          <Ago time={t.since} />
          {t.container ? <LogsLink task={t} /> : <span />}
        </li>
      ))}
    </ul>
  </div>
)

/** nodeName returns the name of the node of a task. */
export const nodeName = (t: Task) => (t.node ? (live.node.value.get(t.node)?.name ?? t.node) : "no node yet")

interface Verdict {
  Hostname: string
  Reasons?: string[]
}

/** byReason groups nodes by what speaks against the task there. */
function byReason(nodes: Verdict[]): Map<string, string[]> {
  const groups = new Map<string, string[]>()
  for (const n of nodes) {
    const reason = n.Reasons?.join("; ") || "Nothing speaks against this node."
    groups.set(reason, [...(groups.get(reason) ?? []), n.Hostname])
  }
  return groups
}

/** Explanation lists for all nodes what speaks against a task there. */
function Explanation({ id }: { id: string }) {
  const found = useLoaded(signal => get<{ Nodes: Verdict[] | null }>(`mesh/tasks/${id}/explain`, signal), [id])
  if (found.error) return <Failed error={found.error} retry={found.reload} />
  if (!found.value) return <Loading what="the reasons" />
  return (
    <ul class="reasons">
      {[...byReason(found.value.Nodes ?? [])].map(([reason, nodes]) => (
        <li key={reason}>
          <strong title={nodes.join(", ")}>{nodes.length === 1 ? nodes[0] : count(nodes.length, "node")}:</strong>{" "}
          {reason}
        </li>
      ))}
    </ul>
  )
}
