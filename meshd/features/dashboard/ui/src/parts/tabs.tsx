import type { ComponentChildren } from "preact"
import { link, route } from "../route"

export interface Tab {
  id: string
  title: string
  show: () => ComponentChildren
}

/** Tabs shows the parts of a page about one object. Each part has its own URL, the first one that of the page. */
export function Tabs({ label, tabs }: { label: string; tabs: Tab[] }) {
  const { page, id, tab } = route.value
  const current = tabs.find(t => t.id === tab) ?? tabs[0]
  return (
    <>
      <nav class="tabs" aria-label={label}>
        {tabs.map((t, i) => (
          <a
            key={t.id}
            href={link(i === 0 ? [page, id] : [page, id, t.id])}
            aria-current={t === current ? "page" : undefined}
          >
            {t.title}
          </a>
        ))}
      </nav>
      <div key={current?.id}>{current?.show()}</div>
    </>
  )
}
