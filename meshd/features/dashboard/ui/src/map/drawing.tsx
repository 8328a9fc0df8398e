import { Globe } from "lucide"
import { useEffect, useMemo } from "preact/hooks"
import { Mark } from "../parts/health"
import { Icon } from "../parts/icon"
import { link } from "../route"
import { type Curve, curvesOf, pathOf } from "./curves"
import { type Box, type Graph, isOutside, keyOf, type Line } from "./graph"
import { neighbour } from "./keys"
import { type Label, labelsOf } from "./labels"
import { layOut, type Rect, signsOf } from "./layout"

/** With more lines than this, only those of the chosen box, red ones and those from outside have labels. */
const mostNumbers = 40

/**
 * Drawing draws boxes and the traffic between them. Boxes are links that the keyboard reaches column by column,
 * or with the arrow keys.
 */
export function Drawing({ graph, of, at }: { graph: Graph; of: string; at: string }) {
  const shape = JSON.stringify(
    [...graph.boxes.map(b => [b.id, b.stack, b.title, b.ports]), ...graph.lines.map(keyOf)].sort(),
  )
  const layout = useMemo(() => layOut(graph), [shape])
  const { places, frames, width, height } = layout
  const curves = [...curvesOf(graph.lines, layout)]
  const isFaded = (l: Line) => at !== "" && l.from !== at && l.to !== at
  const labelled =
    at || curves.length <= mostNumbers
      ? curves.filter(([l]) => !isFaded(l))
      : curves.filter(([l]) => l.alarm || isOutside(l.from))
  const near = new Set(graph.lines.filter(l => l.from === at || l.to === at).flatMap(l => [l.from, l.to]))
  const isFar = (id: string) => at !== "" && id !== at && !near.has(id)
  useEffect(() => {
    boxOf(at)?.scrollIntoView({ block: "nearest", inline: "center" })
  }, [at])
  const order = (b: Box) => places.get(b.id) ?? nowhere
  const boxes = [...graph.boxes].sort((a, b) => order(a).x - order(b).x || order(a).y - order(b).y)
  const move = (event: KeyboardEvent) => {
    const box = event.target instanceof HTMLElement ? event.target.dataset.id : undefined
    const next = box && neighbour(places, box, event.key)
    if (!next) return
    event.preventDefault()
    boxOf(next)?.focus()
  }
  return (
    <div class="drawing" role="group" aria-label="Services and their traffic" onKeyDown={move}>
      <div style={{ "--width": width, "--height": height }}>
        {[...frames].map(([name, place]) => (
          <div key={name} class="stack" style={styleOf(place)}>
            <a href={link(["map"], { of: `stack/${name}` })}>{name}</a>
          </div>
        ))}
        <svg class="traffic" viewBox={`0 0 ${width} ${height}`} aria-hidden="true">
          {curves.map(([l, curve]) => (
            <Traffic
              key={keyOf(l)}
              line={l}
              url={l.to.startsWith("service/") ? link(["map"], { of, at: l.to }) : undefined}
              curve={curve}
              far={isFaded(l)}
            />
          ))}
          {labelsOf(labelled, [...places.values(), ...layout.origins.values()]).map(l => (
            <LineLabel key={keyOf(l.line)} {...l} />
          ))}
        </svg>
        {signsOf(graph).map(({ id, to, count }) => (
          <div
            key={id}
            class={`origin ${at && at !== to ? "far" : ""}`}
            style={styleOf(layout.origins.get(id) ?? nowhere)}
          >
            <Icon of={Globe} size={12} /> {count}
          </div>
        ))}
        {boxes.map(b => (
          <BoxLink key={b.id} box={b} place={order(b)} of={of} at={at} far={isFar(b.id)} />
        ))}
      </div>
    </div>
  )
}

const nowhere: Rect = { x: 0, y: 0, width: 0, height: 0 }

const styleOf = (r: Rect) => ({ "--x": r.x, "--y": r.y, "--width": r.width, "--height": r.height })

const boxOf = (id: string) => document.querySelector<HTMLElement>(`.box[data-id="${CSS.escape(id)}"]`)

interface BoxProps {
  box: Box
  place: Rect
  of: string
  at: string
  far: boolean
}

function BoxLink({ box, place, of, at, far }: BoxProps) {
  const isService = box.id.startsWith("service/")
  const isGroup = box.id.includes("/") && !isService
  const url = isGroup ? link(["map"], { of: box.id }) : link(["map"], { of, at: at === box.id ? "" : box.id })
  return (
    <a
      class={`box ${isGroup ? "group" : ""} ${far ? "far" : ""} ${box.level}`}
      href={url}
      data-id={box.id}
      aria-current={at === box.id ? "true" : undefined}
      style={styleOf(place)}
      title={`${box.title}${box.stack ? ` in ${box.stack}` : ""}, ${box.detail}`}
    >
      <Mark level={box.level} size={14} />
      <strong>{box.title}</strong>
      <small>{box.count}</small>
    </a>
  )
}

interface TrafficProps {
  line: Line
  /** url shows the service that the line leads to, with the clients that call it. */
  url: string | undefined
  curve: Curve
  far: boolean
}

function kindOf(l: Line): string {
  if (l.alarm) return "failing"
  return l.refused ? "refused" : l.requests + l.connections + l.open === 0 ? "silent" : ""
}

const Traffic = ({ line, url, curve, far }: TrafficProps) => (
  <g class={`${kindOf(line)} ${far ? "far" : ""}`}>
    <path d={pathOf(curve)} stroke-width={1 + Math.log10(1 + line.requests + line.connections)} />
    <circle cx={curve[0]?.x} cy={curve[0]?.y} r={3} />
    {url && (
      // For the mouse only: the keyboard reaches the same by the box.
      <a href={url} tabindex={-1}>
        <path class="target" d={pathOf(curve)} />
      </a>
    )}
  </g>
)

const LineLabel = ({ line, text, x, y, width, height }: Label) => (
  <g class={`label ${kindOf(line)}`}>
    <rect x={x - width / 2} y={y - height / 2} width={width} height={height} />
    <text x={x} y={y}>
      {text}
    </text>
  </g>
)
