import { computed } from "@preact/signals"
import { byName } from "./format"
import { cluster, connection, live } from "./state"
import type { Finding, Health, Level, Service } from "./types"

const severity: Record<Level, number> = { ok: 0, idle: 1, busy: 2, unknown: 3, warning: 4, error: 5 }

/** worse compares two levels for sorting, the worst first. */
export const worse = (a: Level, b: Level) => severity[b] - severity[a]

export const worst = (levels: Level[]): Level => levels.reduce((a, b) => (worse(a, b) > 0 ? b : a), "ok")

export const isBad = (level: Level) => level === "warning" || level === "error"

export const isJob = (s: Service) => s.mode.endsWith("-job")

export const isUpdating = (s: Service) => s.update?.state === "updating"

/** isLost is true while the page has no connection. It shows what it had before. */
export const isLost = computed(() => connection.value.is === "lost")

/** isStale is true while the page gets no news: it has no connection, or its manager has no leader. */
export const isStale = computed(() => isLost.value || cluster.value?.staleSince !== undefined)

/** healthOf returns the health that the manager has decided. Without a connection, it is not known. */
export const healthOf = (o: { health: Health }): Health =>
  isLost.value ? { level: "unknown", says: "unknown" } : o.health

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
