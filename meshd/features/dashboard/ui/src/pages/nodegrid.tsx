import { loads } from "../data/activity"
import { percent } from "../data/format"
import { healthOf } from "../data/health"
import type { Node } from "../data/types"
import { link } from "../route"

/** NodeGrid draws a small square for each node. Its colour shows the health, its fill the load of the processor. */
export function NodeGrid({ nodes }: { nodes: Node[] }) {
  return (
    <>
      <ul class="grid" aria-label="Nodes">
        {nodes.map(n => {
          const { level, says } = healthOf(n)
          const cpu = loads.value.get(n.id)?.cpu
          const text = `${n.name}: ${says}${cpu === undefined ? "" : `, CPU ${percent(cpu)}`}`
          return (
            <li key={n.id}>
              <a class={level} href={link(["nodes", n.id])} title={text} aria-label={text}>
                <span style={{ height: `${Math.round((cpu ?? 0) * 100)}%` }} />
              </a>
            </li>
          )
        })}
      </ul>
      <p class="quiet-text">A square is a node. The higher it is filled, the busier is its CPU.</p>
    </>
  )
}
