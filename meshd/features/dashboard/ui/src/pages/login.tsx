import { useEffect, useState } from "preact/hooks"
import { ApiError, entrance, login, messageOf } from "../data/api"
import { duration } from "../data/format"

function reason(error: unknown): string {
  if (!(error instanceof ApiError)) return messageOf(error)
  if (error.status === 401) return "The name or the password is wrong."
  if (error.status === 429 && error.retryAfter > 0) {
    return `There were too many attempts. Try again in ${duration(error.retryAfter * 1000)}.`
  }
  return error.message
}

/** Login is what users without a session see. The dashboard of a single user opens with a link, and has no form. */
export const Login = () => (
  <main class="login">
    {entrance.value.login ? (
      <LoginForm />
    ) : (
      <div class="empty">
        <h1>You are signed out</h1>
        <p>{entrance.value.message}</p>
      </div>
    )}
  </main>
)

function LoginForm() {
  const [error, setError] = useState("")
  const [running, setRunning] = useState(false)
  const send = async (ask: Record<string, string>) => {
    setRunning(true)
    setError("")
    try {
      await login(ask)
    } catch (e) {
      setError(reason(e))
    }
    setRunning(false)
  }
  const submit = (event: SubmitEvent) => {
    event.preventDefault()
    const fields = new FormData(event.currentTarget as HTMLFormElement)
    void send({ user: String(fields.get("user")), password: String(fields.get("password")) })
  }
  useEffect(() => {
    // An issuer sends the browser back with its response in the query.
    const response = location.search.slice(1)
    if (!new URLSearchParams(response).has("state")) return
    history.replaceState(null, "", location.pathname)
    void send({ response })
  }, [])
  return (
    <form onSubmit={submit}>
      <img src="./icon.svg" alt="" width="40" height="40" />
      <h1>Sign in to meshd</h1>
      <label>
        Name
        <input name="user" autocomplete="username" autocapitalize="off" required autofocus />
      </label>
      <label>
        Password
        <input name="password" type="password" autocomplete="current-password" required />
      </label>
      {error && (
        <p class="error" role="alert">
          {error}
        </p>
      )}
      <button type="submit" class="primary" disabled={running}>
        {running ? "Please wait …" : "Sign in"}
      </button>
      {entrance.value.issuers?.map(issuer => (
        <button key={issuer} type="button" disabled={running} onClick={() => send({ issuer })}>
          {`Sign in with ${issuer.replace(/^https?:\/\//, "")}`}
        </button>
      ))}
    </form>
  )
}
