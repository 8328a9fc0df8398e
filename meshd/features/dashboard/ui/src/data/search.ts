import { byName, imageName } from "./format"
import { stacks } from "./stacks"
import { live } from "./state"
import type { Service } from "./types"

export interface Entry {
  kind: "service" | "node" | "network" | "stack" | "secret" | "config" | "volume"
  id: string
  name: string
  /** detail is the matching text other than the name. */
  detail?: string
}

const limit = 12

/** score returns how well a text matches, or zero: the start of a text counts most, then the start of a word. */
function score(text: string, wanted: string): number {
  const at = text.toLowerCase().indexOf(wanted)
  if (at < 0) return 0
  if (at === 0) return text.length === wanted.length ? 4 : 3
  return /[\W_]/.test(text[at - 1] ?? "") ? 2 : 1
}

function textsOf(s: Service): string[] {
  const ports = (s.ports ?? []).filter(p => p.published).map(p => `port ${p.published}`)
  return [imageName(s.image), ...(s.hosts ?? []), ...ports]
}

/** entries returns everything that can be found, with its texts other than the name. */
function* entries(volumes: readonly string[]): Generator<[Entry, string[]]> {
  for (const s of live.service.value.values()) yield [{ kind: "service", id: s.id, name: s.name }, textsOf(s)]
  for (const n of live.node.value.values()) yield [{ kind: "node", id: n.id, name: n.name }, [n.addr]]
  for (const s of stacks.value) yield [{ kind: "stack", id: s.name, name: s.name }, []]
  for (const n of live.network.value.values()) yield [{ kind: "network", id: n.id, name: n.name }, n.subnets ?? []]
  for (const s of live.secret.value.values()) yield [{ kind: "secret", id: s.id, name: s.name }, []]
  for (const c of live.config.value.values()) yield [{ kind: "config", id: c.id, name: c.name }, []]
  for (const name of new Set(volumes)) yield [{ kind: "volume", id: name, name }, []]
}

/** find returns the best matches for a text: names, IDs, images, addresses, host names and ports. The live state lacks the names of volumes. */
export function find(text: string, volumes: readonly string[] = []): Entry[] {
  // The name of a task, such as web.3, leads to its service.
  const wanted = text.trim().toLowerCase()
  if (!wanted) return []
  const service = wanted.replace(/\.\d+$/, "")
  const found: { entry: Entry; points: number }[] = []
  for (const [entry, texts] of entries(volumes)) {
    const name = Math.max(score(entry.name, wanted), entry.kind === "service" && entry.name === service ? 3 : 0)
    if (name || entry.id.startsWith(wanted)) {
      found.push({ entry, points: name + 1 })
      continue
    }
    const detail = texts.find(t => score(t, wanted) > 0)
    if (detail) found.push({ entry: { ...entry, detail }, points: score(detail, wanted) / 2 })
  }
  found.sort((a, b) => b.points - a.points || byName(a.entry.name, b.entry.name))
  return found.slice(0, limit).map(f => f.entry)
}
