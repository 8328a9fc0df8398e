import { changesOf, planRollback, planUndo, startRollback } from "../data/deploys"
import { useLoaded } from "../parts/load"
import { PlanView } from "../parts/plan"
import { meshctl } from "./command"
import { Confirm } from "./confirm"

/** RollBackStack returns a stack to a deploy, by default the one that planUndo chooses. */
export function RollBackStack({ stack, to = 0 }: { stack: string; to?: number }) {
  const found = useLoaded(() => (to ? planRollback(stack, to) : planUndo(stack)), [stack, to])
  const seen = found.value
  const number = seen?.Number ?? to
  return (
    <Confirm
      title={`Roll back ${stack}${number ? ` to deploy ${number}` : ""}`}
      preview={found}
      effects={
        seen && (
          <>
            <PlanView plan={seen.Plan} />
            <p>Data in volumes stays as it is, and migrations are not undone.</p>
          </>
        )
      }
      command={meshctl("stack", "rollback", stack, ...(number ? [number] : []))}
      confirm="Roll back"
      typed={seen?.Plan.Objects?.some(o => o.Action === "remove") ? stack : undefined}
      disabled={!seen || changesOf(seen.Plan).length === 0}
      run={async () => (seen ? startRollback(stack, seen) : [])}
      done={`The rollback of ${stack} has started. Its services show the progress.`}
    />
  )
}
