import { CircleAlert, CircleCheck, CircleDashed, CircleDotDashed, CircleQuestionMark, TriangleAlert } from "lucide"
import type { Health, Level } from "../data/types"
import { Icon } from "./icon"

const icons = {
  ok: CircleCheck,
  idle: CircleDashed,
  busy: CircleDotDashed,
  unknown: CircleQuestionMark,
  warning: TriangleAlert,
  error: CircleAlert,
}

/** Mark shows a level by its shape and its colour. */
export const Mark = ({ level, size }: { level: Level; size?: number }) => (
  <span class={`mark ${level}`}>
    <Icon of={icons[level]} size={size ?? 16} />
  </span>
)

export const Status = ({ level, says }: Health) => (
  <span class="status">
    <Mark level={level} />
    {says}
  </span>
)
