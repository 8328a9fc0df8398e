import { useState } from "preact/hooks"
import { duration } from "../data/format"

interface Props {
  title: string
  /** samples are step seconds apart, and the last one is now. A missing one leaves a gap. */
  samples: (number | undefined)[]
  step: number
  current: number | undefined
  limit: number | undefined
  /** least is the smallest top of the scale, which keeps the noise of an idle task flat. */
  least: number
  format: (n: number | undefined) => string
}

const hour = 3600

/** Chart draws the last hour of a figure. It shows the current value, or the one below the pointer. */
export function Chart({ title, samples, step, current, limit, least, format }: Props) {
  const [back, setBack] = useState(0) // samples before now
  const peak = Math.max(current ?? 0, ...samples.map(s => s ?? 0))
  const top = Math.max(peak, limit ?? Math.max(least, peak * 1.25))
  const path = samples
    .map((value, i) => {
      if (value === undefined) return ""
      const point = `${hour - (samples.length - 1 - i) * step} ${Math.round(100 - (100 * value) / top)}`
      return samples[i - 1] === undefined ? `M${point}h0` : `L${point}` // h0 makes a single sample a dot
    })
    .join("")
  const follow = (event: { clientX: number; currentTarget: Element }) => {
    const { right, width } = event.currentTarget.getBoundingClientRect()
    setBack(Math.round((((right - event.clientX) / width) * hour) / step))
  }
  return (
    <figure>
      <figcaption>
        <span>
          {title} <strong>{format(back > 0 ? samples.at(-1 - back) : current)}</strong>
          {back > 0 && `, ${duration(back * step * 1000)} ago`}
        </span>
        <span class="quiet-text">
          {[path && `peak ${format(peak)}`, limit && `limit ${format(limit)}`].filter(Boolean).join(" · ")}
        </span>
      </figcaption>
      <small class="scale">{format(top)}</small>
      <svg
        role="img"
        aria-label={`${title} in the last hour`}
        viewBox={`0 0 ${hour} 100`}
        preserveAspectRatio="none"
        onPointerMove={follow}
        onPointerLeave={() => setBack(0)}
      >
        <path d={path} />
      </svg>
      <small>
        <span>1 h ago</span>
        <span>30 min ago</span>
        <span>now</span>
      </small>
    </figure>
  )
}
