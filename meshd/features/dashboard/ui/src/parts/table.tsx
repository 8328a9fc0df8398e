import { ArrowDown, ArrowUp } from "lucide"
import type { ComponentChildren } from "preact"
import { useMemo, useState } from "preact/hooks"
import { count } from "../data/format"
import { Icon } from "./icon"

export interface Column<T> {
  head: string
  cell: (row: T) => ComponentChildren
  /** sort compares two rows. Without it, the table cannot be sorted by this column. */
  sort?: (a: T, b: T) => number
  /** kind is "number" for columns aligned to the right, and "extra" for those that small screens leave out. */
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

/** shownAtOnce is the number of rows that a table shows at first, and that each click adds. */
const shownAtOnce = 250

/** Table shows rows that can be sorted. Long texts wrap, so that no name is cut off. */
export function Table<T>({ label, rows, columns, keyOf, cards }: Props<T>) {
  const [order, setOrder] = useState<{ column: number; down: boolean }>()
  const sorted = useMemo(() => {
    const compare = order && columns[order.column]?.sort
    if (!compare) return rows
    return [...rows].sort((a, b) => (order.down ? compare(b, a) : compare(a, b)))
  }, [rows, columns, order])
  const [shown, setShown] = useState(shownAtOnce)

  const sortBy = (column: number) => setOrder(o => ({ column, down: o?.column === column && !o.down }))
  return (
    <>
      <table class={cards ? "rows cards" : "rows"} aria-label={label}>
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
        <tbody>
          {sorted.slice(0, shown).map(row => (
            <tr key={keyOf(row)}>
              {columns.map(c => (
                <td key={c.head} class={c.kind} data-head={c.head}>
                  <span>{c.cell(row)}</span>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {sorted.length > shown && (
        <button type="button" class="quiet more" onClick={() => setShown(shown + shownAtOnce)}>
          Show more of {count(sorted.length, "row")}
        </button>
      )}
    </>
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
