import { useEffect, useRef, useState } from "preact/hooks"
import { insert, type LogLine, readLogs } from "../../data/logs"
import { live } from "../../data/state"
import { titleOf, useTasks } from "../../data/tasks"
import type { Service } from "../../data/types"
import { Failed, Warnings } from "../../parts/states"
import { route } from "../../route"

/** kept is the number of lines in memory, and drawn the number of those on the page. */
const kept = 10_000
export const drawn = 1_000
/** tail is the number of lines of each task from before the page was opened. */
export const tail = 200

/** useLogs collects lines, and starts again when key changes. It returns a new list a few times a second at most. */
export function useLogs(read: (add: (line: LogLine) => void, signal: AbortSignal) => Promise<void>, key: unknown) {
  const [missing, setMissing] = useState<readonly string[]>([])
  const [ended, setEnded] = useState(false)
  const [lines, setLines] = useState<readonly LogLine[]>([])
  const [error, setError] = useState<unknown>()
  const [attempt, setAttempt] = useState(0)
  useEffect(() => {
    const aborter = new AbortController()
    const all: LogLine[] = []
    let timer: ReturnType<typeof setTimeout> | undefined
    const show = () => {
      timer = undefined
      all.splice(0, all.length - kept)
      setLines([...all])
    }
    const add = (line: LogLine) => {
      if (line.stream === "error") return setMissing(known => [...new Set([...known, line.text])])
      insert(all, line)
      timer ??= setTimeout(show, 100)
    }
    setError(undefined)
    setLines([])
    setMissing([])
    setEnded(false)
    read(add, aborter.signal).then(
      () => aborter.signal.aborted || setEnded(true),
      e => aborter.signal.aborted || setError(e),
    )
    return () => {
      aborter.abort()
      clearTimeout(timer)
    }
  }, [key, attempt])
  return { lines, missing, ended, error, retry: () => setAttempt(n => n + 1) }
}

export function Logs({ service }: { service: Service }) {
  const { lines, missing, ended, error, retry } = useLogs(
    (add, signal) => readLogs(`services/${service.id}`, { tail, follow: 1 }, add, signal),
    service.id,
  )
  const tasks = useTasks("service", service.id)
  const [text, setText] = useState("")
  const [task, setTask] = useState(route.value.params.get("task") ?? "")
  const [errorsOnly, setErrorsOnly] = useState(false)
  const wanted = text.toLowerCase()
  const matching = lines.filter(
    l => (!task || l.task === task) && (!errorsOnly || l.stream !== "stdout") && l.text.toLowerCase().includes(wanted),
  )
  const nameOf = (id: string) => {
    const known = tasks?.get(id)
    return known ? titleOf(known) : id.slice(0, 8)
  }
  const withLogs = [...new Set([...lines.map(l => l.task), task])].filter(Boolean)
  return (
    <>
      <div class="filters">
        <input
          type="search"
          aria-label="Text in the logs"
          placeholder="Filter by text"
          value={text}
          onInput={e => setText(e.currentTarget.value)}
        />
        <select aria-label="Task" value={task} onChange={e => setTask(e.currentTarget.value)}>
          <option value="">All tasks</option>
          {withLogs.map(id => (
            <option key={id} value={id}>
              {nameOf(id)}
            </option>
          ))}
        </select>
        <label class="check">
          <input type="checkbox" checked={errorsOnly} onChange={e => setErrorsOnly(e.currentTarget.checked)} /> Only
          standard error
        </label>
      </div>
      <Warnings texts={missing} />
      <Lines
        lines={matching.slice(-drawn)}
        nameOf={nameOf}
        empty={lines.length === 0 ? "No lines yet." : "No line matches."}
      />
      {(ended || error !== undefined) && <Failed error={error ?? "The server closed the log stream."} retry={retry} />}
    </>
  )
}

interface LinesProps {
  lines: LogLine[]
  nameOf: (task: string) => string
  empty: string
}

/** Lines shows log lines and stays at the newest one, unless the user has scrolled up. */
export function Lines({ lines, nameOf, empty }: LinesProps) {
  const box = useRef<HTMLDivElement>(null)
  const atEnd = useRef(true)
  useEffect(() => {
    if (atEnd.current && box.current) box.current.scrollTop = box.current.scrollHeight
  })
  const scrolled = () => {
    const { scrollTop = 0, scrollHeight = 0, clientHeight = 0 } = box.current ?? {}
    atEnd.current = scrollTop + clientHeight > scrollHeight - 20
  }
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
    <div class="log" ref={box} onScroll={scrolled} tabIndex={0} role="region" aria-label="Log lines">
      {lines.length === 0 && <p class="quiet-text">{empty}</p>}
      {lines.map(l => (
        <div key={l.id} class={l.stream}>
          <time dateTime={l.time}>{clock(l.time)}</time>
          <span class="source" title={live.node.value.get(l.node)?.name ?? `${l.task} on ${l.node}`}>
            {nameOf(l.task)}
          </span>
          <span>{l.text}</span>
        </div>
      ))}
    </div>
  )
}

const clockFormat = new Intl.DateTimeFormat("en-GB", {
  month: "short",
  day: "2-digit",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
})
const clock = (time: string) => (time ? clockFormat.format(new Date(time)) : "")
