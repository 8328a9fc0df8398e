import { type ComponentChildren, Fragment } from "preact"
import { useState } from "preact/hooks"
import { RollBackStack } from "../../actions/stack"
import { get, hasRole } from "../../data/api"
import { type Deploy, stackPath } from "../../data/deploys"
import { DialogButton } from "../../parts/dialog"
import { Status } from "../../parts/health"
import { useLoaded, usePolled } from "../../parts/load"
import { PlanView } from "../../parts/plan"
import { Pending, Warnings } from "../../parts/states"
import { Ago } from "../../parts/time"

export function Deploys({ stack }: { stack: string }) {
  const found = usePolled<Deploy[]>(stackPath(stack, "history"), 2)
  if (!found.value) return <Pending of={found} what="deploys" />
  return (
    <ul class="entries">
      {found.value.length === 0 && <li class="quiet-text">The history begins with the next deploy.</li>}
      {[...found.value].reverse().map((d, i) => (
        <Fragment key={d.Number}>
          {d.ChangedSince && (
            <OutsideChanges names={d.ChangedSince}>
              {hasRole("operator") && <ReturnButton stack={stack} to={d.Number} />}
            </OutsideChanges>
          )}
          <DeployEntry stack={stack} deploy={d} newest={i === 0} />
          {d.ChangedBefore && <OutsideChanges names={d.ChangedBefore} />}
        </Fragment>
      ))}
    </ul>
  )
}

const ReturnButton = ({ stack, to }: { stack: string; to: number }) => (
  <DialogButton opens={<RollBackStack stack={stack} to={to} />}>{`Return to ${to}`}</DialogButton>
)

const OutsideChanges = ({ names, children }: { names: string[]; children?: ComponentChildren }) => (
  <li>
    <header>
      <p>
        <strong>Changed outside of a deploy:</strong> {names.join(", ")}
      </p>
      {children}
    </header>
  </li>
)

const results = {
  pending: { level: "busy", says: "rolling out" },
  rolled_out: { level: "ok", says: "rolled out" },
  failed: { level: "error", says: "failed" },
  replaced: { level: "idle", says: "replaced before its result was known" },
} as const

export function DeployEntry({ stack, deploy: d, newest }: { stack: string; deploy: Deploy; newest: boolean }) {
  const [open, setOpen] = useState(newest)
  const result = d.Result && results[d.Result]
  const state = d.Open ? "being sent" : d.Incomplete ? "broke off" : !result && d.Unfinished && "not rolled out"
  const changed = `Changed: ${d.Changed?.join(", ") || "nothing"}`
  return (
    <li>
      <header>
        <p>
          <strong>Deploy {d.Number}</strong> · <Ago time={d.Time} /> · {d.Author ? `by ${d.Author}` : "found running"}
          {!!d.Restores && ` · rollback to ${d.Restores}`}
        </p>
        {hasRole("operator") && !newest && !d.Open && <ReturnButton stack={stack} to={d.Number} />}
      </header>
      {state && <Warnings texts={[state]} />}
      {!state && result && (
        <p>
          <Status {...result} />
          {d.Result === "failed" && d.Why && `: ${d.Why}`}
        </p>
      )}
      {!d.Open && !hasRole("operator") && <p class="quiet-text">{changed}</p>}
      {!d.Open && hasRole("operator") && (
        <details open={open} onToggle={e => setOpen(e.currentTarget.open)}>
          <summary>{changed}</summary>
          {open && <Diff stack={stack} number={d.Number} />}
        </details>
      )}
    </li>
  )
}

function Diff({ stack, number }: { stack: string; number: number }) {
  const found = useLoaded(signal => get<Deploy[]>(stackPath(stack, `history?diff=${number}`), signal), [stack, number])
  if (!found.value) return <Pending of={found} what="the changes" />
  const plan = found.value.find(d => d.Number === number)?.Diff
  return plan ? <PlanView plan={plan} /> : <p class="quiet-text">The history has no earlier deploy to compare with.</p>
}
