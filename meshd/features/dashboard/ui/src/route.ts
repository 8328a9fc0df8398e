import { signal } from "@preact/signals"
import { splitKey } from "./data/state"

/** Route is what the page shows. Its URL is #/page/id/tab?params. */
export interface Route {
  page: string
  id: string
  tab: string
  params: URLSearchParams
}

export function parse(hash: string): Route {
  const [path = "", params] = hash.replace(/^#\/?/, "").split("?")
  const [page = "", id = "", tab = ""] = path.split("/").map(decode)
  return { page, id, tab, params: new URLSearchParams(params) }
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    return part // somebody has changed the URL by hand
  }
}

/** link returns the URL of a page. Empty parameters are left out. */
export function link(path: string[], params: Record<string, string> = {}): string {
  const given = new URLSearchParams(Object.entries(params).filter(([, value]) => value !== ""))
  return `#/${path.map(encodeURIComponent).join("/")}${given.size > 0 ? `?${given}` : ""}`
}

/** linkTo returns the URL of the page about an object, such as "service/abc". */
export function linkTo(key: string): string {
  const [kind, id] = splitKey(key)
  if (kind === "address") return link(["networks"])
  return id ? link([`${kind}s`, id]) : link(["nodes"], { show: "managers" })
}

/** replace changes the URL without a new entry in the browser's history. */
export function replace(url: string) {
  history.replaceState(null, "", url)
  route.value = parse(url)
}

export const route = signal<Route>(parse(globalThis.location?.hash ?? ""))

export function followRoute() {
  window.addEventListener("hashchange", () => {
    route.value = parse(location.hash)
  })
}
