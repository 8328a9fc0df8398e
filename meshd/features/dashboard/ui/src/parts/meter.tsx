import { percent } from "../data/format"

interface Props {
  label: string
  /** share is the used part, from 0 to 1, or undefined if it is not known. */
  share: number | undefined
  /** text replaces the percentage. */
  text?: string
}

/** Meter shows how much of something is used. */
export function Meter({ label, share, text }: Props) {
  if (share === undefined || Number.isNaN(share)) return <span class="no-figure">–</span>
  const level = share > 0.95 ? "error" : share > 0.85 ? "warning" : ""
  const value = Math.round(Math.min(share, 1) * 100)
  return (
    <span class="meter">
      <span
        class={`bar ${level}`}
        role="meter"
        aria-label={label}
        aria-valuemin={0}
        aria-valuemax={100}
        aria-valuenow={value}
      >
        <span style={{ width: `${value}%` }} />
      </span>
      <span class="value">{text ?? percent(share)}</span>
    </span>
  )
}
