import {
  Box,
  FileText,
  Gauge,
  Globe,
  HardDrive,
  KeyRound,
  Layers,
  LogOut,
  Network,
  Server,
  SunMoon,
  Waypoints,
} from "lucide"
import type { ComponentChildren } from "preact"
import { useEffect, useRef } from "preact/hooks"
import { logout, session } from "./data/api"
import { number } from "./data/format"
import { isStale, problems } from "./data/health"
import { configs, networks, nodes, secrets, services, stacks } from "./data/stacks"
import { cluster, connection, retryNow } from "./data/state"
import { Icon } from "./parts/icon"
import { Ago } from "./parts/time"
import { link, route } from "./route"
import { SearchBox } from "./searchbox"
import { type Theme, theme } from "./theme"

const pages = [
  { id: "", title: "Overview", icon: Gauge, count: () => problems.value.length, bad: true },
  { id: "map", title: "Map", icon: Waypoints },
  { id: "services", title: "Services", icon: Box, count: () => services.value.length },
  { id: "nodes", title: "Nodes", icon: Server, count: () => nodes.value.length },
  { id: "stacks", title: "Stacks", icon: Layers, count: () => stacks.value.length },
  { id: "routes", title: "Routes", icon: Globe },
  { id: "networks", title: "Networks", icon: Network, count: () => networks.value.length },
  { id: "volumes", title: "Volumes", icon: HardDrive },
  { id: "secrets", title: "Secrets", icon: KeyRound, count: () => secrets.value.length },
  { id: "configs", title: "Configs", icon: FileText, count: () => configs.value.length },
]

/** nameOfCluster returns the name that tells clusters apart. Docker calls all of them "default". */
function nameOfCluster(): string {
  const name = cluster.value?.name
  return (name !== "default" && name) || session.value?.cluster || "meshd"
}

/** Frame is what all pages have in common: navigation, search, the user, and the state of the connection. */
export const Frame = ({ children }: { children: ComponentChildren }) => (
  <div class={isStale.value ? "frame stale" : "frame"}>
    <button type="button" class="skip" onClick={() => document.querySelector<HTMLElement>("main h1")?.focus()}>
      Go to the content
    </button>
    <header class="top">
      <a class="brand" href={link([])}>
        <img src="./icon.svg" alt="" width="22" height="22" />
        <span>{nameOfCluster()}</span>
      </a>
      <SearchBox />
      <User />
    </header>
    <Navigation />
    <main>
      <Connection />
      {children}
    </main>
  </div>
)

function Navigation() {
  const nav = useRef<HTMLElement>(null)
  const { page } = route.value
  useEffect(() => {
    // On small screens the links are in one line that scrolls.
    nav.current?.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" })
  }, [page])
  return (
    <nav class="pages" aria-label="Pages" ref={nav}>
      {pages.map(p => (
        <a key={p.id} href={link([p.id])} aria-current={page === p.id ? "page" : undefined}>
          <Icon of={p.icon} />
          {p.title}
          {p.count && p.count() > 0 && <span class={p.bad ? "count bad" : "count"}>{number(p.count())}</span>}
        </a>
      ))}
    </nav>
  )
}

const themes: { theme: Theme; next: Theme; title: string }[] = [
  { theme: "", next: "light", title: "as the system" },
  { theme: "light", next: "dark", title: "light" },
  { theme: "dark", next: "", title: "dark" },
]

function User() {
  const chosen = themes.find(t => t.theme === theme.value) ?? themes[0]
  const { user, role, stacks: own } = session.value ?? {}
  const label = `Colours: ${chosen?.title}`
  return (
    <div class="user">
      <span>
        {user}
        {role !== "admin" && <small title={own?.join(", ")}> ({role === "viewer" ? "read only" : role})</small>}
      </span>
      <button
        type="button"
        class="quiet"
        title={label}
        aria-label={label}
        onClick={() => {
          theme.value = chosen?.next ?? ""
        }}
      >
        <Icon of={SunMoon} />
      </button>
      <button type="button" class="quiet" title="Sign out" aria-label="Sign out" onClick={logout}>
        <Icon of={LogOut} />
      </button>
    </div>
  )
}

/** Connection says when the page does not show the current state, and since when. */
function Connection() {
  const state = connection.value
  const lost = state.is === "lost" && cluster.value ? state : undefined
  const leaderless = cluster.value?.staleSince
  const since = leaderless ?? lost?.since
  return (
    <div role="status">
      {since !== undefined && (
        <p class="connection">
          <strong>{lost ? "Connection lost." : "This manager has no leader."}</strong>
          {lost
            ? `${lost.reason} The page tries again by itself.`
            : "Too few managers respond, so nothing can be changed."}
          <span>
            All data is stale since {new Date(since).toLocaleTimeString()}
            {/* Screen readers would read out each change. */}
            <span aria-hidden="true">
              {" "}
              (<Ago time={since} />)
            </span>
            .
          </span>
          {lost && (
            <button type="button" onClick={retryNow}>
              Try now
            </button>
          )}
        </p>
      )}
    </div>
  )
}
