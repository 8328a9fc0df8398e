import { signal } from "@preact/signals"

const text = signal("")
let timer: ReturnType<typeof setTimeout>

/** notify shows a message for long enough to read it. Screen readers read it out. */
export function notify(message: string) {
  text.value = message
  clearTimeout(timer)
  timer = setTimeout(
    () => {
      text.value = ""
    },
    Math.max(6_000, 80 * message.length),
  )
}

export const Notice = () => (
  <div class="notice" role="status">
    {text.value && <p>{text.value}</p>}
  </div>
)
