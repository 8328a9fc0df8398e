import { query, request } from "./api"

export interface LogLine {
  id: number
  /** time is in RFC 3339 with a fixed length, so that its text sorts by time. */
  time: string
  task: string
  node: string
  /** stream is "error" for errors of the cluster, such as a node that does not send its logs. */
  stream: "stdout" | "stderr" | "error"
  text: string
}

/** frames returns a function that takes the bytes of Docker's multiplexed stream in chunks, and emits its messages. */
export function frames(emit: (stream: number, message: Uint8Array) => void): (chunk: Uint8Array) => void {
  const header = 8
  let rest = new Uint8Array()
  return chunk => {
    const data = new Uint8Array(rest.length + chunk.length)
    data.set(rest)
    data.set(chunk, rest.length)
    const view = new DataView(data.buffer)
    let at = 0
    while (at + header <= data.length) {
      const end = at + header + view.getUint32(at + 4)
      if (end > data.length) break
      emit(data[at] ?? 0, data.subarray(at + header, end))
      at = end
    }
    rest = data.slice(at)
  }
}

/** lines returns a function that takes the bytes of a log in chunks, and emits its lines. */
function lines(emit: (stream: number, message: Uint8Array) => void): (chunk: Uint8Array) => void {
  let rest: number[] = []
  return chunk => {
    for (const byte of chunk) {
      rest.push(byte)
      if (byte !== 0x0a) continue
      if (rest.length > 1) emit(1, Uint8Array.from(rest))
      rest = []
    }
  }
}

// Programs colour their logs and move the cursor with these sequences.
// biome-ignore lint/suspicious/noControlCharactersInRegex: they start with the control character ESC
const escapes = /\u001b(?:\[[0-?]*[ -/]*[@-~]|\][^\u0007\u001b]*(?:\u0007|\u001b\\)|[@-Z\\-_])/g

let nextID = 0

/** parseLine reads a message with a timestamp and details, which contain the task and the node. */
export function parseLine(stream: number, message: string): LogLine {
  const name = stream === 1 ? "stdout" : stream === 2 ? "stderr" : "error"
  const line: LogLine = { id: ++nextID, stream: name, time: "", task: "", node: "", text: message }
  const [, time, details, text] = message.match(/^(\d{4}-\S+Z) (\S*) (.*)$/s) ?? []
  if (time && text !== undefined) {
    const attributes = new URLSearchParams((details ?? "").replaceAll(",", "&"))
    line.time = time
    line.task = attributes.get("com.docker.swarm.task.id") ?? ""
    line.node = attributes.get("com.docker.swarm.node.id") ?? ""
    line.text = text
  }
  line.text = line.text.replace(escapes, "").replace(/[\r\n]+$/, "")
  return line
}

/** insert adds a line in the order of time. Lines of several nodes arrive almost in order. */
export function insert(all: LogLine[], line: LogLine) {
  let at = all.length
  while (line.time && at > 0 && (all[at - 1]?.time ?? "") > line.time) at--
  all.splice(at, 0, line)
}

/** readLogs reads the logs of "services/ID" or "tasks/ID", from the last lines of each task on. */
export async function readLogs(
  of: string,
  range: { tail: number; follow: 0 | 1 },
  onLine: (line: LogLine) => void,
  signal: AbortSignal,
) {
  const params = query({ stdout: 1, stderr: 1, timestamps: 1, details: 1, ...range })
  const response = await request(`./api/${of}/logs?${params}`, { signal })
  const decoder = new TextDecoder()
  const emit = (stream: number, message: Uint8Array) => onLine(parseLine(stream, decoder.decode(message)))
  const terminal = response.headers.get("Content-Type")?.includes("raw-stream")
  const feed = terminal ? lines(emit) : frames(emit)
  await readBody(response, feed)
  if (terminal) feed(Uint8Array.of(0x0a)) // a program may crash in the middle of a line
}

async function readBody(response: Response, feed: (chunk: Uint8Array) => void) {
  const reader = response.body?.getReader()
  for (let next = await reader?.read(); next && !next.done; next = await reader?.read()) feed(next.value)
}

/** LogSearch selects lines. text is plain text in any case, and until is the last minute in local time. */
export type LogSearch = { text?: string; service?: string; until?: string }

/** searchLogs reads the logs of a stack, and follows them unless the search has an end. Lines have names instead of IDs. */
export async function searchLogs(
  stack: string,
  { text, service, until }: LogSearch,
  tail: number,
  onLine: (line: LogLine) => void,
  signal: AbortSignal,
) {
  const params = query({
    tail,
    ...(service ? { service } : { stack }),
    ...(until ? { until: new Date(until).getTime() / 1000 + 60 } : { follow: 1 }),
    ...(text ? { grep: `(?i)${text.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&")}` } : {}),
  })
  const decoder = new TextDecoder()
  const feed = lines((_, message) => {
    const l = JSON.parse(decoder.decode(message))
    onLine({
      id: ++nextID,
      time: l.Time ? new Date(l.Time).toISOString() : "",
      task: `${l.Service}.${l.Replica}`,
      node: l.Node ?? "",
      stream: l.Error ? "error" : l.Stderr ? "stderr" : "stdout",
      text: (l.Error ?? l.Text ?? "").replace(escapes, ""),
    })
  })
  await readBody(await request(`./api/mesh/logs?${params}`, { signal }), feed)
}

/** lastLines returns the last lines of a task's log. */
export async function lastLines(task: string, tail: number, signal: AbortSignal): Promise<LogLine[]> {
  const all: LogLine[] = []
  await readLogs(`tasks/${task}`, { tail, follow: 0 }, line => insert(all, line), signal)
  return all
}
