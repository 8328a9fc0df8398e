import type { ComponentChildren } from "preact"

/** Prose shows a sentence in which commands stand between backticks. */
export function Prose({ text }: { text: string }): ComponentChildren {
  return text.split("`").map((part, i) => (i % 2 === 1 ? <code key={`${i}`}>{part}</code> : part))
}
