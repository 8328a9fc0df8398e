import { effect } from "@preact/signals"
import { useEffect, useState } from "preact/hooks"
import { managerTime } from "../data/clock"
import { type Change, readChanges } from "../data/events"
import { live } from "../data/state"
import { Mark } from "../parts/health"
import { Failed, Loading } from "../parts/states"
import { Ago } from "../parts/time"
import { linkTo } from "../route"

const hour = 3_600_000
/** pause is the least time between two requests for new events. */
const pause = 3_000

/** useChanges returns what changed in the last hour. It asks for more only after the cluster's state has changed. */
function useChanges() {
  const [changes, setChanges] = useState<Change[]>()
  const [error, setError] = useState<unknown>()
  useEffect(() => {
    const aborter = new AbortController()
    let known: Change[] = []
    let timer: ReturnType<typeof setTimeout> | undefined
    const load = async () => {
      const start = managerTime() - hour
      try {
        const fresh = await readChanges(Math.max(start, (known[0]?.time ?? 0) + 1), {}, aborter.signal)
        known = [...fresh, ...known].filter(c => c.time > start)
        setChanges(known)
        setError(undefined)
      } catch (e) {
        if (!aborter.signal.aborted) setError(e)
      }
      timer = undefined
    }
    void load()
    const stop = effect(() => {
      for (const kind of ["service", "node", "network", "secret", "config"] as const) live[kind].value
      timer ??= setTimeout(load, pause)
    })
    return () => {
      stop()
      clearTimeout(timer)
      aborter.abort()
    }
  }, [])
  return { changes, error }
}

const shownAtFirst = 12

export function RecentChanges() {
  const { changes, error } = useChanges()
  const [all, setAll] = useState(false)
  if (!changes) return error ? <Failed error={error} /> : <Loading what="changes" />
  if (changes.length === 0) return <p class="quiet-text">Nothing has changed in the last hour.</p>
  return (
    <>
      <ChangeList changes={all ? changes : changes.slice(0, shownAtFirst)} />
      {!all && changes.length > shownAtFirst && (
        <button type="button" class="quiet more" onClick={() => setAll(true)}>
          Show all {changes.length}
        </button>
      )}
    </>
  )
}

export const ChangeList = ({ changes, named = true }: { changes: Change[]; named?: boolean }) => (
  <ul class="changes">
    {changes.map(c => (
      <li key={`${c.key} ${c.time}`}>
        {c.level ? <Mark level={c.level} size={14} /> : <span class="dot" />}
        <span>
          {named && <a href={linkTo(c.key)}>{c.name}</a>} {c.says}
        </span>
        <Ago time={c.time} suffix="" />
      </li>
    ))}
  </ul>
)
