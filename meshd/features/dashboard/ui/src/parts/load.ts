import { type Inputs, useCallback, useEffect, useState } from "preact/hooks"
import { get, isTransient } from "../data/api"
import { live } from "../data/state"

export interface Loaded<T> {
  value?: T
  error?: unknown
  loading: boolean
  reload: () => void
}

/** retryPause is the time in milliseconds after which a request is repeated that may succeed later. */
export const retryPause = 3_000

/**
 * useLoaded loads a value when a component appears, when inputs change, and on demand. The old value stays until then.
 * It tries again while the cluster does not respond.
 */
export function useLoaded<T>(load: (signal: AbortSignal) => Promise<T>, inputs: Inputs): Loaded<T> {
  const [state, setState] = useState<Omit<Loaded<T>, "reload">>({ loading: true })
  const [attempt, setAttempt] = useState(0)
  useEffect(() => {
    const aborter = new AbortController()
    setState(s => ({ ...s, loading: true }))
    load(aborter.signal).then(
      value => aborter.signal.aborted || setState({ value, loading: false }),
      error => aborter.signal.aborted || setState({ error, loading: false }),
    )
    return () => aborter.abort()
  }, [attempt, ...inputs])
  const reload = useCallback(() => setAttempt(n => n + 1), [])
  useEffect(() => {
    if (state.loading || state.error === undefined || !isTransient(state.error)) return
    const timer = setTimeout(reload, retryPause)
    return () => clearTimeout(timer)
  }, [state])
  return { ...state, reload }
}

/** Reports cost more with each node, so a cluster with more nodes than this is asked less often. */
const manyNodes = 100

/** usePolled reads a path of the API, and again some seconds after each response while the page is visible. */
export function usePolled<T>(path: string, seconds: number): Loaded<T> {
  const loaded = useLoaded(signal => get<T>(path, signal), [path])
  useEffect(() => {
    if (loaded.loading) return
    const pause = seconds * 1000 * Math.max(1, live.node.peek().size / manyNodes)
    const timer = setInterval(() => document.hidden || loaded.reload(), pause)
    return () => clearInterval(timer)
  }, [loaded.loading, seconds])
  return loaded
}
