import { computed } from "@preact/signals"
import { byName } from "./format"
import { live } from "./state"
import type { Finding, Node, Problem, Service } from "./types"

/** Level is the health of an object, the best first. */
export type Level = "ok" | "idle" | "busy" | "warning" | "error"

export interface Health {
  level: Level
  /** says is a word or two for the user. */
  says: string
}

const severity: Record<Level, number> = { ok: 0, idle: 1, busy: 2, warning: 3, error: 4 }

/** worse compares two levels for sorting, the worst first. */
export const worse = (a: Level, b: Level) => severity[b] - severity[a]

export const worst = (levels: Level[]): Level => levels.reduce((a, b) => (worse(a, b) > 0 ? b : a), "ok")

export const isJob = (s: Service) => s.mode.endsWith("-job")

export const isUpdating = (s: Service) => s.update?.state === "updating"

const isRollingBack = (s: Service) => s.update?.state === "rollback_started"

/** serviceHealth returns the health of a service with the problem that the server reports about it, if any. */
export function serviceHealth(s: Service, problem?: Problem): Health {
  const { wanted = 0, running = 0, completed = 0 } = s
  const level = problem?.level
  if (isJob(s) || s.once) {
    if (level) return { level, says: level === "error" ? "failing" : "needs attention" }
    if (running > 0) return { level: "busy", says: "working" }
    return completed >= (s.once ? 1 : wanted) ? { level: "ok", says: "done" } : { level: "idle", says: "waiting" }
  }
  if (s.sleeping) return level ? { level, says: "needs attention" } : { level: "idle", says: "sleeping" }
  if (level === "error" && running === 0 && wanted > 0) return { level, says: "down" }
  if (level) return { level, says: running < wanted ? "degraded" : "needs attention" }
  if (isUpdating(s)) return { level: "busy", says: "updating" }
  if (isRollingBack(s)) return { level: "busy", says: "rolling back" }
  if (wanted === 0) return { level: "idle", says: "scaled to 0" }
  return running < wanted ? { level: "busy", says: "starting" } : { level: "ok", says: "running" }
}

export function nodeHealth(n: Node, problem?: Problem): Health {
  if (n.state !== "ready") return { level: problem?.level ?? "idle", says: n.state }
  if (problem) return { level: problem.level, says: "needs attention" }
  if (n.availability === "drain") return { level: "idle", says: "drained" }
  return n.availability === "pause" ? { level: "idle", says: "paused" } : { level: "ok", says: "ready" }
}

/** levelOf returns how urgent an entry of the list is. */
export const levelOf = (p: Finding): Level => (p.level === "note" || p.silenced ? "idle" : p.level)

/** findings holds the list of problems: the lack of a leader first, then the most urgent and the newest. */
export const findings = computed(() =>
  [...live.finding.value.values()].sort(
    (a, b) =>
      Number(b.reason === "no_leader") - Number(a.reason === "no_leader") ||
      worse(levelOf(a), levelOf(b)) ||
      (b.since ?? "").localeCompare(a.since ?? "") ||
      byName(a.says, b.says),
  ),
)

/** problems holds the findings that are neither notes nor silenced. */
export const problems = computed(() => findings.value.filter(p => levelOf(p) !== "idle"))

/** isComplete is false if the manager cannot know all problems. */
export const isComplete = computed(() => !findings.value.some(p => p.reason === "no_leader"))

export const healthOfService = (s: Service) => serviceHealth(s, live.problem.value.get(`service/${s.id}`))
export const healthOfNode = (n: Node) => nodeHealth(n, live.problem.value.get(`node/${n.id}`))
