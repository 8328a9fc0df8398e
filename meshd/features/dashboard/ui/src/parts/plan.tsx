import type { ObjectPlan, Plan } from "../data/deploys"
import { count } from "../data/format"
import { Warnings } from "./states"

function notesOf(o: ObjectPlan): string[] {
  const tasks = {
    replaces: o.Replaced?.length,
    reloads: o.Reloaded?.length,
    stops: o.Stopped?.length,
    starts: o.Started,
  }
  return [
    ...(o.Notes ?? []),
    ...Object.entries(tasks).flatMap(([verb, n]) => (n ? `${verb} ${count(n, "task")}` : [])),
    ...Object.entries(o.Unplaced ?? {}).map(([why, n]) => `cannot place ${count(n, "task")}: ${why}`),
  ]
}

/** PlanView shows what a deploy has changed, or what a rollback would change. */
export const PlanView = ({ plan }: { plan: Plan }) => (
  <>
    <div class="listing" role="group" aria-label="Changes">
      {!plan.Objects?.length && "No changes."}
      {plan.Objects?.map(o => (
        <div key={`${o.Kind} ${o.Name}`}>
          <strong class={o.Action === "remove" ? "error" : ""}>{`${o.Action} ${o.Kind} ${o.Name}`}</strong>
          {o.Fields?.map(f => [
            f.Old && <del>{`- ${f.Name}: ${f.Old}`}</del>,
            f.New && <ins>{`+ ${f.Name}: ${f.New}`}</ins>,
          ])}
          {notesOf(o).map(note => (
            <div key={note}>{`  ${note}`}</div>
          ))}
        </div>
      ))}
    </div>
    <Warnings texts={plan.Warnings} />
  </>
)
