import { signal } from "@preact/signals"

let origin = Date.now() - performance.now()

/** managerTime returns the time of the connected manager in milliseconds. The browser's own clock may be wrong. */
export const managerTime = () => origin + performance.now()

const step = 5_000

/** now changes every few seconds, so that all relative times on the page are current. */
export const now = signal(managerTime())

/** setManagerTime takes the time at which the manager sent a message. managerTime is therefore behind rather than ahead. */
export function setManagerTime(time: number) {
  origin = time - performance.now()
  if (Math.abs(time - now.peek()) > step) now.value = time
}

export function followTime() {
  setInterval(() => {
    if (!document.hidden) now.value = managerTime()
  }, step)
}
