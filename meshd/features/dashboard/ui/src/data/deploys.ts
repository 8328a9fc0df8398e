import { get, send } from "./api"

/** Deploy is an entry in the history of a stack. The Go package meshd/report defines these types. */
export interface Deploy {
  Number: number
  Time: string
  Author: string
  Restores?: number
  Open?: boolean
  Incomplete?: boolean
  Unfinished?: boolean
  /** Result is missing if no leader has judged the deploy. Why is the cause of a failure. */
  Result?: "pending" | "rolled_out" | "failed" | "replaced"
  Why?: string
  Changed: string[] | null
  /** These name what was changed outside of a deploy: before this one, and after the newest one. */
  ChangedBefore?: string[]
  ChangedSince?: string[]
  Diff?: Plan
}

export interface Plan {
  Objects: ObjectPlan[] | null
  Warnings?: string[] | null
}

export interface ObjectPlan {
  Action: string
  Kind: string
  Name: string
  Fields?: { Name: string; Old: string; New: string }[]
  Replaced?: string[]
  Reloaded?: string[]
  Stopped?: string[]
  Started?: number
  Unplaced?: Record<string, number>
  Notes?: string[]
}

export interface Rollback {
  Number: number
  Plan: Plan
}

export const stackPath = (stack: string, action: string) => `mesh/stacks/${encodeURIComponent(stack)}/${action}`

/** changesOf returns the changes of a plan without its tasks, which come and go. */
export const changesOf = (plan: Plan) =>
  (plan.Objects ?? []).filter(o => o.Action !== "keep").map(o => [o.Action, o.Kind, o.Name, o.Fields])

/** planRollback returns what a rollback would do. For zero, the manager chooses the deploy. */
export const planRollback = (stack: string, to: number) =>
  send<Rollback>(stackPath(stack, "rollback"), { Number: to, DryRun: true })

/** planUndo plans the usual rollback. If a deploy was rolled out and then changed by hand, that returns to the deploy itself. */
export async function planUndo(stack: string) {
  const last = (await get<Deploy[]>(stackPath(stack, "history"))).at(-1)
  return planRollback(stack, last?.ChangedSince && !last.Incomplete && !last.Unfinished ? last.Number : 0)
}

/** startRollback starts the rollback that the user has seen, and returns its warnings. */
export async function startRollback(stack: string, seen: Rollback) {
  const now = await planRollback(stack, seen.Number)
  if (JSON.stringify(changesOf(now.Plan)) !== JSON.stringify(changesOf(seen.Plan))) {
    throw new Error("The stack has changed meanwhile, so nothing was rolled back. Close this window, and look again.")
  }
  return (await send<Rollback>(stackPath(stack, "rollback"), { Number: seen.Number })).Plan.Warnings ?? []
}
