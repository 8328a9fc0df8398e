import { useEffect, useState } from "preact/hooks"
import { isTransient } from "../data/api"
import { isStale } from "../data/health"
import { insert, type LogLine, type LogSearch, searchLogs } from "../data/logs"
import { nodes } from "../data/stacks"
import { retryPause } from "../parts/load"

/** kept is the number of lines on the page, and tail that of each task from before the page was opened. */
export const kept = 1_000
export const tail = 200

interface Logs {
  lines: readonly LogLine[]
  /** missing says which lines the cluster could not read. */
  missing: readonly string[]
  /** ended is set when a search with an end has found everything. */
  ended?: boolean
  error?: unknown
}

/**
 * useLogs collects the lines of a search, and returns a new list a few times a second at most. It reads them again
 * after a failure, and when nodes come or go. The old lines stay until then.
 */
export function useLogs(search: LogSearch): Logs {
  const key = JSON.stringify(search)
  const [logs, setLogs] = useState<Logs & { key: string }>()
  const [attempt, setAttempt] = useState(0)
  const ready = nodes.value.filter(n => n.state === "ready").length
  useEffect(() => {
    const aborter = new AbortController()
    const all: LogLine[] = []
    const missing = new Set<string>()
    let drawing: ReturnType<typeof setTimeout> | undefined
    let retry: typeof drawing
    const show = (ended = false) => {
      clearTimeout(drawing)
      drawing = undefined
      all.splice(0, all.length - kept)
      setLogs({ key, lines: [...all], missing: [...missing], ended })
    }
    const add = (line: LogLine, isNew: boolean) => {
      if (line.stream === "error") missing.add(line.text)
      else if (isNew) insert(all, line)
      drawing ??= setTimeout(show, 100)
    }
    const fail = (error: unknown) => {
      if (aborter.signal.aborted) return
      if (drawing) show()
      setLogs(old => ({ lines: [], missing: [], ...(old?.key === key && old), key, error }))
      if (isTransient(error)) retry = setTimeout(() => setAttempt(n => n + 1), retryPause)
    }
    const opened = () => setLogs(old => old && { ...old, missing: [], error: undefined })
    const end = () => (search.until ? show(true) : fail(new Error("The server has closed the log stream.")))
    searchLogs(search, { tail, follow: !search.until, opened }, add, aborter.signal).then(end, fail)
    return () => {
      aborter.abort()
      clearTimeout(drawing)
      clearTimeout(retry)
    }
  }, [key, attempt, ready, isStale.value])
  return logs?.key === key ? logs : { lines: [], missing: [] }
}
