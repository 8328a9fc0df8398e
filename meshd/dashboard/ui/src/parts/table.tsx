import { ArrowDown, ArrowUp } from "lucide"
import type { ComponentChildren } from "preact"
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks"
import { Icon } from "./icon"

export interface Column<T> {
  head: string
  cell: (row: T) => ComponentChildren
  /** sort compares two rows. Without it, the table cannot be sorted by this column. */
  sort?: (a: T, b: T) => number
  /** kind is "number" for columns aligned to the right, "wide" for long texts, and "extra" for those that small screens leave out. */
  kind?: string
}

interface Props<T> {
  /** label names the table for screen readers. */
  label: string
  rows: readonly T[]
  columns: Column<T>[]
  keyOf: (row: T) => string
  /** cards gives each cell its own line on small screens. */
  cards?: boolean
}

/** Tables with up to this many rows are drawn as a whole, so that the browser can search in them. */
const drawnWhole = 150
/** spare is the number of rows that are drawn above and below the visible ones. */
const spare = 15

/** Table shows rows that can be sorted. Of long tables it draws only what is visible. */
export function Table<T>({ label, rows, columns, keyOf, cards }: Props<T>) {
  const [order, setOrder] = useState<{ column: number; down: boolean }>()
  const sorted = useMemo(() => {
    const compare = order && columns[order.column]?.sort
    if (!compare) return rows
    return [...rows].sort((a, b) => (order.down ? compare(b, a) : compare(a, b)))
  }, [rows, columns, order])
  const body = useRef<HTMLTableSectionElement>(null)
  const { from, to, rowHeight } = useVisibleRows(body, sorted.length)

  const sortBy = (column: number) => setOrder(o => ({ column, down: o?.column === column && !o.down }))
  return (
    <table class={cards ? "rows cards" : "rows"} aria-label={label} aria-rowcount={sorted.length + 1}>
      <thead>
        <tr>
          {columns.map((c, i) => (
            <Head
              key={c.head}
              column={c}
              down={order?.column === i ? order.down : undefined}
              onSort={() => sortBy(i)}
            />
          ))}
        </tr>
      </thead>
      <tbody ref={body}>
        {from > 0 && <Space rows={from} height={rowHeight} />}
        {sorted.slice(from, to).map((row, i) => (
          <tr key={keyOf(row)} aria-rowindex={from + i + 2}>
            {columns.map(c => (
              <td key={c.head} class={c.kind} data-head={c.head}>
                {c.cell(row)}
              </td>
            ))}
          </tr>
        ))}
        {to < sorted.length && <Space rows={sorted.length - to} height={rowHeight} />}
      </tbody>
    </table>
  )
}

function Head<T>({ column, down, onSort }: { column: Column<T>; down: boolean | undefined; onSort: () => void }) {
  const sorting = down === undefined ? undefined : down ? "descending" : "ascending"
  return (
    <th scope="col" class={column.kind} aria-sort={sorting}>
      {column.sort ? (
        <button type="button" onClick={onSort}>
          {column.head}
          {sorting && <Icon of={down ? ArrowDown : ArrowUp} size={12} />}
        </button>
      ) : (
        column.head
      )}
    </th>
  )
}

const Space = ({ rows, height }: { rows: number; height: number }) => (
  <tr aria-hidden="true" class="space" style={{ height: `${rows * height}px` }} />
)

/** useVisibleRows returns which rows of a table body are visible while the page scrolls. All have the same height. */
function useVisibleRows(body: { current: HTMLTableSectionElement | null }, total: number) {
  const [visible, setVisible] = useState({ from: 0, to: drawnWhole, rowHeight: 40 })
  const whole = total <= drawnWhole
  useLayoutEffect(() => {
    if (whole) return
    const update = () => {
      if (!body.current) return
      const rowHeight = body.current.querySelector("tr:not(.space)")?.clientHeight || 40
      const top = -body.current.getBoundingClientRect().top / rowHeight
      const from = Math.max(0, Math.min(Math.floor(top) - spare, total - spare))
      const to = Math.ceil(top + window.innerHeight / rowHeight) + spare
      setVisible(v => (v.from === from && v.to === to ? v : { from, to: Math.max(to, from + spare), rowHeight }))
    }
    update()
    window.addEventListener("scroll", update, { passive: true })
    window.addEventListener("resize", update)
    return () => {
      window.removeEventListener("scroll", update)
      window.removeEventListener("resize", update)
    }
  }, [whole, total])
  return whole ? { ...visible, from: 0, to: total } : visible
}
