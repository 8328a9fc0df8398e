import { effect, signal } from "@preact/signals"

/** Theme is what the user has chosen. Without a choice, the system decides. */
export type Theme = "" | "light" | "dark"

const stored = "meshd-theme"

function read(): Theme {
  try {
    const value = localStorage.getItem(stored)
    return value === "light" || value === "dark" ? value : ""
  } catch {
    return "" // the browser refuses to store anything
  }
}

export const theme = signal<Theme>(read())

/** followTheme applies and stores the user's choice. */
export function followTheme() {
  effect(() => {
    document.documentElement.dataset.theme = theme.value
    try {
      if (theme.value) localStorage.setItem(stored, theme.value)
      else localStorage.removeItem(stored)
    } catch {
      // the choice lasts until the page is closed
    }
  })
}
