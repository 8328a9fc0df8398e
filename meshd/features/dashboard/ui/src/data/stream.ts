import { messageOf, request } from "./api"
import { managerTime } from "./clock"
import { eventParser, type ServerEvent } from "./sse"

/** StreamState tells what a stream does now. A paused stream belongs to a page that nobody sees. */
export type StreamState =
  { is: "connecting" | "open" | "paused" } | { is: "lost"; since: number; retryAt: number; reason: string }

/** The server sends a comment every three seconds. A stream that is silent for longer than this is dead. */
const silenceLimit = 12_000
/** Browsers allow only six connections to a server without TLS, so hidden pages give theirs back. */
const hiddenLimit = 5_000
const firstRetry = 1_000
const lastRetry = 5_000

/** retryDelay returns the time in milliseconds before a new attempt, with up to a quarter of random spread. */
export function retryDelay(failures: number, random = Math.random()): number {
  return Math.min(firstRetry * 2 ** (failures - 1), lastRetry) * (0.75 + random / 4)
}

type Timer = ReturnType<typeof setTimeout> | undefined

/** Stream reads server-sent events from a URL, and connects again after failures until it is closed. */
export class Stream {
  private aborter = new AbortController()
  private timer: Timer
  private watchdog: Timer
  private failures = 0
  /** heardAt is the time of the last sign of life. */
  private heardAt = managerTime()
  private state: StreamState = { is: "connecting" }

  constructor(
    private readonly url: string,
    private readonly onEvent: (event: ServerEvent) => void,
    private readonly onState: (state: StreamState) => void = () => {},
  ) {
    document.addEventListener("visibilitychange", this.visibilityChanged)
    window.addEventListener("online", this.retry)
    void this.connect()
  }

  close() {
    document.removeEventListener("visibilitychange", this.visibilityChanged)
    window.removeEventListener("online", this.retry)
    this.stop()
  }

  /** retry connects now if the stream waits for its next attempt. */
  readonly retry = () => {
    if (this.state.is === "lost") void this.connect()
  }

  /** stop ends the current connection. Its errors do not count any more. */
  private stop() {
    clearTimeout(this.timer)
    clearTimeout(this.watchdog)
    const { aborter } = this
    this.aborter = new AbortController()
    aborter.abort()
  }

  private set(state: StreamState) {
    this.state = state
    this.onState(state)
  }

  private readonly visibilityChanged = () => {
    if (!document.hidden) {
      if (this.state.is === "paused") void this.connect()
      else clearTimeout(this.timer)
      this.retry()
      return
    }
    clearTimeout(this.timer)
    this.timer = setTimeout(() => {
      this.stop()
      this.set({ is: "paused" })
    }, hiddenLimit)
  }

  private async connect() {
    this.stop()
    const { aborter } = this
    if (this.state.is !== "lost") this.set({ is: "connecting" })
    try {
      await this.read(aborter)
      throw new Error("The server closed the connection.")
    } catch (error) {
      if (this.aborter === aborter) this.lost(error)
    }
  }

  private async read(aborter: AbortController) {
    this.watch(aborter)
    const response = await request(this.url, { signal: aborter.signal, headers: { Accept: "text/event-stream" } })
    const feed = eventParser(event => {
      this.failures = 0
      if (this.state.is !== "open") this.set({ is: "open" })
      this.onEvent(event)
    })
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader()
    for (let next = await reader?.read(); next && !next.done; next = await reader?.read()) {
      this.watch(aborter)
      feed(next.value)
      this.heardAt = managerTime()
    }
  }

  private watch(aborter: AbortController) {
    clearTimeout(this.watchdog)
    this.watchdog = setTimeout(() => aborter.abort(silent), silenceLimit)
  }

  private lost(error: unknown) {
    clearTimeout(this.watchdog)
    this.failures++
    const delay = retryDelay(this.failures)
    this.set({ is: "lost", since: this.heardAt, retryAt: managerTime() + delay, reason: messageOf(error) })
    this.timer = setTimeout(this.retry, delay)
  }
}

const silent = new Error("The server has not sent anything for a while.")
