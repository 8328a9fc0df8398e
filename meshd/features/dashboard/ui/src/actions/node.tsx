import { CirclePause, CirclePlay } from "lucide"
import { get } from "../data/api"
import { count } from "../data/format"
import type { Node } from "../data/types"
import { openDialog } from "../parts/dialog"
import { Icon } from "../parts/icon"
import { useLoaded } from "../parts/load"
import { Warnings } from "../parts/states"
import { changedMeanwhile, type NodeSpec, type Seen, see, update } from "./change"
import { docker } from "./command"
import { Confirm } from "./confirm"

/** NodeActions are the buttons of a node's page. */
export function NodeActions({ node }: { node: Node }) {
  if (node.availability === "active") {
    return (
      <button type="button" onClick={() => openDialog(<Drain node={node} />)}>
        <Icon of={CirclePause} /> Drain
      </button>
    )
  }
  return (
    <button type="button" onClick={() => openDialog(<Activate node={node} />)}>
      <Icon of={CirclePlay} /> Activate
    </button>
  )
}

/** DrainPlan is report.DrainPlan: the names of a node's tasks, by what a drain would do to them. */
type DrainPlan = Record<"Move" | "Stop" | "Stay", string[] | null>

const planDrain = (id: string, signal?: AbortSignal) => get<DrainPlan>(`mesh/dashboard/drain?node=${id}`, signal)

const outcomes = [
  ["Move", "will move to other nodes"],
  ["Stop", "will stop without a replacement"],
  ["Stay", "cannot move, and will go on running here"],
] as const

/** listed is the number of tasks that are named for each outcome. */
const listed = 8

const some = (names: string[]) =>
  names.slice(0, listed).join(", ") + (names.length > listed ? ` and ${names.length - listed} more` : "")

const setAvailability = (seen: Seen<NodeSpec> | undefined, Availability: string) =>
  update(seen, spec => ({ ...spec, Availability }))

function Drain({ node: { id, name } }: { node: Node }) {
  const found = useLoaded(
    async signal => ({
      node: await see<NodeSpec>(`nodes/${id}`, signal),
      plan: await planDrain(id, signal),
      members: await get<{ Says: string }[]>(`mesh/members?drain=${id}`, signal),
    }),
    [id],
  )
  const { node, plan, members } = found.value ?? {}
  const run = async () => {
    // Further tasks may move, but no other may stop than those that the user has seen.
    const now = await planDrain(id)
    if (now.Stop?.some(task => !plan?.Stop?.includes(task))) throw changedMeanwhile("cluster")
    return setAvailability(node, "drain")
  }
  return (
    <Confirm
      title={`Drain ${name}`}
      preview={found}
      effects={
        <>
          {outcomes.map(([key, says]) => {
            const names = plan?.[key]
            return names && <p key={key}>{`${count(names.length, "task")} ${says}: ${some(names)}.`}</p>
          })}
          <Warnings texts={members?.map(m => m.Says)} />
          <p>The node gets no new tasks until you activate it. Wait until it is “drained” before you switch it off.</p>
        </>
      }
      command={docker("node", "update", "--availability", "drain", name)}
      confirm="Drain"
      run={run}
      done={`${name} is being drained.`}
    />
  )
}

function Activate({ node: { id, name } }: { node: Node }) {
  const found = useLoaded(signal => see<NodeSpec>(`nodes/${id}`, signal), [id])
  return (
    <Confirm
      title={`Activate ${name}`}
      preview={found}
      effects={<p>The node gets new tasks again.</p>}
      command={docker("node", "update", "--availability", "active", name)}
      confirm="Activate"
      run={() => setAvailability(found.value, "active")}
      done={`${name} gets tasks again.`}
    />
  )
}
