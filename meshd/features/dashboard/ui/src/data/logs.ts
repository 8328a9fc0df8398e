import { query, request } from "./api"
import { fromBase64 } from "./format"

export interface LogLine {
  id: number
  /** time is in RFC 3339 with a fixed length, so that its text sorts by time. */
  time: string
  /** source is the name of the service, a dot and the replica. */
  source: string
  node: string
  /** stream is "error" for errors of the cluster, such as a node that does not send its logs. */
  stream: "stdout" | "stderr" | "error"
  text: string
}

/** Entry is report.LogLine: a line, a part of a long line, or an error. */
interface Entry {
  Time?: string
  Service?: string
  Node?: string
  Task?: string
  Replica?: string
  Stderr?: boolean
  Text?: string
  /** Bytes is the exact text in Base64, if that is not valid UTF-8. */
  Bytes?: string
  Partial?: boolean
  Error?: string
}

// Programs colour their logs and move the cursor with these sequences.
// biome-ignore lint/suspicious/noControlCharactersInRegex: they start with the control character ESC
const escapes = /\u001b(?:\[[0-?]*[ -/]*[@-~]|\][^\u0007\u001b]*(?:\u0007|\u001b\\)|[@-Z\\-_])/g

/** maxJoined is the length from which a line stays in parts. */
const maxJoined = 256 << 10

let nextID = 0

const bytesOf = (e: Entry) => (e.Bytes ? fromBase64(e.Bytes) : new TextEncoder().encode(e.Text ?? ""))

/**
 * joiner returns a function that takes entries and emits lines. The engine splits long lines, also inside a character. A line
 * is emitted with its first part, since the rest may never come. Further parts change its text, and it is emitted again.
 */
export function joiner(emit: (line: LogLine, isNew: boolean) => void): (entry: Entry) => void {
  const unfinished = new Map<string, { line: LogLine; raw: string; decoder: TextDecoder }>()
  return e => {
    const key = `${e.Task} ${e.Stderr} ${e.Error}`
    const before = unfinished.get(key)
    const line = before?.line ?? {
      id: ++nextID,
      time: e.Time ? new Date(e.Time).toISOString() : "",
      source: `${e.Service}.${e.Replica}`,
      node: e.Node ?? "",
      stream: e.Error ? "error" : e.Stderr ? "stderr" : "stdout",
      text: "",
    }
    unfinished.delete(key)
    let raw = e.Error ?? e.Text ?? ""
    if (before || e.Partial) {
      const decoder = before?.decoder ?? new TextDecoder()
      raw = (before?.raw ?? "") + decoder.decode(bytesOf(e), { stream: e.Partial })
      if (e.Partial && raw.length < maxJoined) unfinished.set(key, { line, raw, decoder })
    }
    line.text = raw.replace(escapes, "").replace(/\r$/, "")
    emit(line, !before)
  }
}

/** insert adds a line in the order of time. Lines of several nodes arrive almost in order. */
export function insert(all: LogLine[], line: LogLine) {
  let at = all.length
  while (line.time && at > 0 && (all[at - 1]?.time ?? "") > line.time) at--
  all.splice(at, 0, line)
}

/** LogSearch selects lines of a stack, a service or a task. text is plain text in any case, and until is the last minute in local time. */
export type LogSearch = Partial<Record<"stack" | "service" | "task" | "text" | "until", string>>

/** searchLogs has the nodes search their logs, also those of removed tasks. It reads the last matches of each task. */
export async function searchLogs(
  { stack, service, task, text, until }: LogSearch,
  range: { tail: number; follow: boolean; opened?: () => void },
  onLine: (line: LogLine, isNew: boolean) => void,
  signal: AbortSignal,
) {
  const params = query({
    tail: range.tail,
    ...(service ? { service } : stack ? { stack } : {}),
    ...(task ? { task } : {}),
    ...(until ? { until: new Date(until).getTime() / 1000 + 60 } : {}),
    ...(range.follow ? { follow: 1 } : {}),
    ...(text ? { grep: `(?i)${text.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&")}` } : {}),
  })
  const response = await request(`./api/mesh/logs?${params}`, { signal })
  range.opened?.()
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader()
  const add = joiner(onLine)
  let rest = ""
  for (let next = await reader?.read(); next && !next.done; next = await reader?.read()) {
    const entries = (rest + next.value).split("\n")
    rest = entries.pop() ?? ""
    for (const entry of entries) add(JSON.parse(entry))
  }
}

/** lastLines returns the last lines of a task's log. */
export async function lastLines(task: string, tail: number, signal: AbortSignal): Promise<LogLine[]> {
  const all: LogLine[] = []
  await searchLogs({ task }, { tail, follow: false }, (line, isNew) => isNew && insert(all, line), signal)
  return all
}
