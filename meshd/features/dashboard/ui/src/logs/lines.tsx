import { ArrowDown } from "lucide"
import { useLayoutEffect, useRef, useState } from "preact/hooks"
import type { LogLine } from "../data/logs"
import { Icon } from "../parts/icon"

interface Props {
  lines: readonly LogLine[]
  /** prefix is left out of the names of tasks. */
  prefix: string
  empty: string
}

/** Lines shows log lines and stays at the newest one. When the user scrolls up, the lines stand still until the user is back at the end. */
export function Lines({ lines, prefix, empty }: Props) {
  const box = useRef<HTMLDivElement>(null)
  /** top is where the box was last scrolled to, by the page or by the user. */
  const top = useRef(0)
  const [frozen, setFrozen] = useState<readonly LogLine[]>()
  useLayoutEffect(() => {
    if (frozen || !box.current) return
    box.current.scrollTop = box.current.scrollHeight
    top.current = box.current.scrollTop
  })
  const scrolled = () => {
    const { scrollTop = 0, scrollHeight = 0, clientHeight = 0 } = box.current ?? {}
    if (scrollTop + clientHeight > scrollHeight - 20) setFrozen(undefined)
    else if (scrollTop < top.current) setFrozen(shown => shown ?? lines)
  }
  const shown = frozen ?? lines
  const nameOf = (l: LogLine) => (l.source.startsWith(prefix) ? l.source.slice(prefix.length) : l.source)
  const width = Math.max(0, ...shown.map(l => nameOf(l).length))
  return (
    <div class="log-frame" style={{ "--source": `${width}ch` }}>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <div class="log" ref={box} onScroll={scrolled} tabIndex={0} role="region" aria-label="Log lines">
        {shown.length === 0 && <p class="quiet-text">{empty}</p>}
        {shown.map(l => (
          <div key={l.id} class={l.stream}>
            <time dateTime={l.time}>{clock(l.time)}</time>
            <span class="source" title={`${l.source} on ${l.node}`}>
              {nameOf(l)}
            </span>
            <span>{l.text}</span>
          </div>
        ))}
      </div>
      {frozen && (
        <button type="button" onClick={() => setFrozen(undefined)}>
          <Icon of={ArrowDown} /> Jump to the end
        </button>
      )}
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

export const clock = (time: string) => (time ? clockFormat.format(new Date(time)) : "")
