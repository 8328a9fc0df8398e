import { useEffect, useMemo } from "preact/hooks"
import { Mark } from "../parts/health"
import { link } from "../route"
import { curvesOf, pathOf } from "./curves"
import type { Box, Graph, Line } from "./graph"
import { neighbour } from "./keys"
import { type Label, labelsOf } from "./labels"
import { boxHeight, boxWidth, layOut, left, type Point } from "./layout"

/** With more lines than this, only those of the chosen box or from outside have labels. */
const mostNumbers = 40

/**
 * Drawing draws boxes and the traffic between them. Boxes are links that the keyboard reaches column by column,
 * or with the arrow keys.
 */
export function Drawing({ graph, of, at }: { graph: Graph; of: string; at: string }) {
  const shape = JSON.stringify([graph.boxes.map(b => b.id), graph.lines.map(l => [l.from, l.to])])
  const { places, width, height } = useMemo(() => layOut(graph), [shape])
  const curves = [...curvesOf(graph.lines, places)]
  const isFaded = (l: Line) => at !== "" && l.from !== at && l.to !== at
  const labelled =
    at || curves.length <= mostNumbers
      ? curves.filter(([l]) => !isFaded(l))
      : curves.filter(([l]) => places.get(l.to)?.x === left && !places.has(l.from))
  const near = new Set(graph.lines.filter(l => l.from === at || l.to === at).flatMap(l => [l.from, l.to]))
  const isFar = (id: string) => at !== "" && id !== at && !near.has(id)
  useEffect(() => {
    boxOf(at)?.scrollIntoView({ block: "nearest", inline: "center" })
  }, [at])
  const order = (b: Box) => places.get(b.id) ?? { x: 0, y: 0 }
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
      <div style={{ width: `${width}px`, height: `${height}px` }}>
        <div class="outside" aria-hidden="true">
          <span>Outside</span>
        </div>
        <svg class="traffic" width={width} height={height} aria-hidden="true">
          {curves.map(([l, curve]) => (
            <Traffic
              key={`${l.from} ${l.to}`}
              line={l}
              url={l.to.startsWith("service/") ? link(["map"], { of, at: l.to }) : undefined}
              path={pathOf(curve)}
              far={isFaded(l)}
            />
          ))}
          {labelsOf(labelled, graph.boxes, places).map(l => (
            <LineLabel key={`${l.line.from} ${l.line.to}`} {...l} />
          ))}
        </svg>
        {boxes.map(b => (
          <BoxLink key={b.id} box={b} place={order(b)} of={of} at={at} far={isFar(b.id)} />
        ))}
      </div>
    </div>
  )
}

const boxOf = (id: string) => document.querySelector<HTMLElement>(`.box[data-id="${CSS.escape(id)}"]`)

interface BoxProps {
  box: Box
  place: Point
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
      style={{ left: `${place.x}px`, top: `${place.y}px`, width: `${boxWidth}px`, height: `${boxHeight}px` }}
      title={`${box.title}, ${box.detail}`}
    >
      <Mark level={box.level} size={14} />
      <strong>{box.title}</strong>
      <small>{box.detail}</small>
    </a>
  )
}

interface TrafficProps {
  line: Line
  /** url shows the service that the line leads to, with the clients that call it. */
  url: string | undefined
  path: string
  far: boolean
}

function kindOf(l: Line): string {
  if (l.refused) return "failing refused"
  return l.failures > 0 ? "failing" : l.rate + l.open === 0 ? "silent" : ""
}

const Traffic = ({ line, url, path, far }: TrafficProps) => (
  <g class={`${kindOf(line)} ${far ? "far" : ""}`}>
    <path d={path} stroke-width={1 + Math.log10(1 + line.rate)} />
    {url && (
      // For the mouse only: the keyboard reaches the same by the box.
      <a href={url} tabindex={-1}>
        <path class="target" d={path} />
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
