import { number } from "../data/format"
import { link, replace, route } from "../route"

interface Filter<T> {
  title: string
  test: (row: T) => boolean
}

interface Choice {
  id: string
  title: string
  count: number
  current: boolean
}

/** useFilter returns the rows that the URL asks for, by a filter and a part of the name. */
export function useFilter<T extends { name: string }>(all: readonly T[], filters: Record<string, Filter<T>>) {
  const { params } = route.value
  const show = params.get("show") ?? ""
  const find = (params.get("find") ?? "").toLowerCase()
  const named = find ? all.filter(row => row.name.toLowerCase().includes(find)) : all
  const choices: Choice[] = [{ id: "", title: "All", count: named.length, current: !(show in filters) }]
  let rows = named
  for (const [id, { title, test }] of Object.entries(filters)) {
    const matching = named.filter(test)
    choices.push({ id, title, count: matching.length, current: id === show })
    if (id === show) rows = matching
  }
  return { rows, choices, find }
}

/** Filters shows how many rows each filter leaves, and a field for a part of the name. */
export function Filters({ choices, find }: { choices: Choice[]; find: string }) {
  const { page, params } = route.value
  const search = (text: string) => replace(link([page], { show: params.get("show") ?? "", find: text }))
  return (
    <div class="filters">
      {choices.length > 1 && (
        <nav aria-label="Filter">
          {choices.map(c => (
            <a key={c.id} href={link([page], { show: c.id, find })} aria-current={c.current ? "true" : undefined}>
              {c.title} <span class="count">{number(c.count)}</span>
            </a>
          ))}
        </nav>
      )}
      <input
        type="search"
        aria-label="Part of the name"
        placeholder="Filter by name"
        value={find}
        onInput={e => search(e.currentTarget.value)}
      />
    </div>
  )
}
