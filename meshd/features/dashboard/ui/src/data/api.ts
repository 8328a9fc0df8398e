import { signal } from "@preact/signals"

const roles = ["viewer", "operator", "deployer", "admin"] as const
type Role = (typeof roles)[number]

export interface Session {
  user: string
  role: Role
  stacks?: string[]
  cluster?: string
}

/** session is undefined until the server has responded, and null if there is none. */
export const session = signal<Session | null | undefined>(undefined)

/** Entrance tells how to get a session: with a form, or as the message says. */
export interface Entrance {
  login: boolean
  message: string
  issuers?: string[]
}

export const entrance = signal<Entrance>({ login: true, message: "" })

/** ApiError is a response other than success. Its message is for users. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
    /** retryAfter is the number of seconds after which the server accepts the request again, or zero. */
    readonly retryAfter = 0,
  ) {
    super(message)
  }
}

async function errorOf(response: Response): Promise<ApiError> {
  const text = await response.text().catch(() => "")
  let message = text.trim()
  try {
    message = JSON.parse(text).message ?? message
  } catch {
    // a proxy may respond with plain text
  }
  return new ApiError(
    response.status,
    message || `The server responded with status ${response.status}.`,
    Number(response.headers.get("Retry-After")) || 0,
  )
}

/** isTransient reports whether a request that has failed with an error may succeed later. */
export const isTransient = (error: unknown) => !(error instanceof ApiError) || error.status >= 500

// A session needs its cookie and its key. Browsers send the cookie to all ports of a host, but keep this storage for one port.
const keyName = "meshd-session-key"

/** sessionKey returns the key of the session, or a placeholder. */
export const sessionKey = () => globalThis.localStorage?.getItem(keyName) ?? "none"

/** offered is the key that the link of a single-user dashboard has led to. Anybody can make such a link, so the server must accept it. */
let offered: string | undefined

/** takeKey reports whether the URL has a key, and keeps that for loadSession. */
export function takeKey(): boolean {
  offered = location.hash.match(/^#key=(\w+)$/)?.[1]
  return offered !== undefined
}

/** request sends a request to a URL relative to the page. It throws an ApiError if the server refuses it. */
export async function request(url: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers)
  headers.set("X-Meshd-Key", sessionKey())
  if ((init.method ?? "GET") !== "GET") headers.set("X-Meshd-Dashboard", "1")
  const response = await fetch(url, { ...init, headers })
  if (response.ok) return response
  if (response.status === 401 && url !== "./session") loadSession().catch(() => {}) // the session has ended
  throw await errorOf(response)
}

/** get reads JSON from Docker's API. */
export async function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  return (await request(`./api/${path}`, { signal: signal ?? null })).json()
}

/** send posts JSON to the API, and returns the response. */
export async function send<T>(path: string, body?: unknown): Promise<T> {
  const headers = { "Content-Type": "application/json" }
  const response = await request(`./api/${path}`, { method: "POST", headers, body: JSON.stringify(body ?? {}) })
  return JSON.parse((await response.text()) || "{}")
}

/** post is like send, but returns only the warnings of the response. */
export const post = async (path: string, body?: unknown) =>
  (await send<{ Warnings?: string[] | null }>(path, body)).Warnings ?? []

/** query encodes the parameters of a URL. Docker expects filters as JSON. */
export function query(params: Record<string, string | number | object>): string {
  const entries = Object.entries(params).map(([k, v]) => [k, typeof v === "object" ? JSON.stringify(v) : String(v)])
  return new URLSearchParams(entries).toString()
}

/** loadSession asks the server who the user is. If a session has ended, it loads the page again, which drops all its state. */
export async function loadSession(): Promise<void> {
  const ask = (key: string) => fetch("./session", { headers: { "X-Meshd-Key": key } })
  if (offered && (await ask(offered)).ok) localStorage.setItem(keyName, offered)
  offered = undefined
  const response = await ask(sessionKey())
  if (!response.ok && response.status !== 401) throw await errorOf(response)
  const body = await response.json()
  if (session.value && JSON.stringify(session.value) !== JSON.stringify(body)) return location.reload()
  if (!response.ok) entrance.value = { ...body, login: body.login !== false, message: body.message ?? "" }
  session.value = response.ok ? body : null
}

/** login sends a password, the choice of an issuer, or that issuer's response. */
export async function login(ask: Record<string, string>): Promise<void> {
  const headers = { "Content-Type": "application/json" }
  const { url, key } = await (await request("./session", { method: "POST", headers, body: JSON.stringify(ask) })).json()
  if (key) localStorage.setItem(keyName, key)
  if (url) location.assign(url)
  else await loadSession()
}

/** logout ends the session, and loads the first page again. The next user finds neither data nor names in this tab. */
export async function logout(): Promise<void> {
  history.replaceState(null, "", location.pathname)
  await request("./session", { method: "DELETE" })
  localStorage.removeItem(keyName)
  await loadSession()
}

// Other tabs share the session.
globalThis.addEventListener?.("storage", event => {
  if (event.key === keyName) loadSession().catch(() => {})
})

/** hasRole reports whether the user has at least a role. The manager sends only the objects of the user's stacks. */
export const hasRole = (role: Role) => roles.indexOf(session.value?.role ?? "viewer") >= roles.indexOf(role)

/** mayDeploy reports whether the user may change and enter an object of a stack. Outside of stacks, only admins may. */
export const mayDeploy = (stack: string | undefined) => hasRole(stack ? "deployer" : "admin")

/** covers reports whether the user's role applies to a stack or, without one, to the whole cluster. */
export const covers = (stack = "") => session.value?.stacks?.includes(stack) ?? true

/** messageOf returns the text of an error for users. */
export function messageOf(error: unknown): string {
  if (error instanceof ApiError) return error.message
  if (error instanceof TypeError) return "The server cannot be reached."
  return String(error instanceof Error ? error.message : error)
}
