import type { IconNode } from "lucide"
import { h } from "preact"

/** Icon draws a symbol that only decorates the text beside it. */
export function Icon({ of, size = 16 }: { of: IconNode; size?: number }) {
  return (
    <svg class="icon" aria-hidden="true" width={size} height={size} viewBox="0 0 24 24">
      {of.map(([tag, attributes]) => h(tag, attributes))}
    </svg>
  )
}
