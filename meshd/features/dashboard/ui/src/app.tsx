import { render } from "preact"
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks"
import { loadSession, session, takeKey } from "./data/api"
import { followTime } from "./data/clock"
import { cluster, connection, followCluster, leaveCluster, retryNow } from "./data/state"
import { Frame } from "./frame"
import { CurrentPage } from "./pages"
import { Login } from "./pages/login"
import { closeDialog, DialogHost } from "./parts/dialog"
import { Notice } from "./parts/notice"
import { Failed, Loading } from "./parts/states"
import { followRoute, replace, route } from "./route"
import { followTheme } from "./theme"

/** App shows the login page or the cluster, as the server says. */
function App() {
  const [error, setError] = useState<unknown>()
  const start = () => {
    setError(undefined)
    loadSession().catch(setError)
  }
  useEffect(start, [])
  if (session.value === null) return <Login />
  if (session.value) return <ClusterPages />
  return <main class="start">{error ? <Failed error={error} retry={start} /> : <Loading what="the dashboard" />}</main>
}

function ClusterPages() {
  const { page, id } = route.value
  useEffect(() => {
    followCluster()
    return leaveCluster
  }, [])
  const navigated = useRef(false)
  // A plain effect runs later, and would close a dialog of the new page.
  useLayoutEffect(() => {
    closeDialog()
    window.scrollTo(0, 0)
    // Screen readers read the title of the new page. At the first page, the browser does it.
    if (navigated.current) document.querySelector<HTMLElement>("main h1")?.focus()
    navigated.current = true
  }, [page, id])
  return (
    <>
      <Frame>{cluster.value ? <CurrentPage page={page} id={id} /> : <Waiting />}</Frame>
      <DialogHost />
      <Notice />
    </>
  )
}

/** Waiting is shown until the state of the cluster has arrived. */
function Waiting() {
  const state = connection.value
  return state.is === "lost" ? (
    <Failed error={new Error(state.reason)} retry={retryNow} />
  ) : (
    <Loading what="the cluster" />
  )
}

if (takeKey()) replace("#/")
followTheme()
followRoute()
followTime()
render(<App />, document.body)
