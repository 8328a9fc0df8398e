import { FitAddon } from "@xterm/addon-fit"
import { Terminal } from "@xterm/xterm"
import { allowStyles } from "./styles"

/** End is the server's last message. */
interface End {
  exit?: number
  error?: string
}

/** openTerminal connects an element with a shell in a task. It returns a function that ends both. */
export function openTerminal(
  element: HTMLElement,
  task: string,
  key: string,
  onState: (says: string) => void,
): () => void {
  const forbidStyles = allowStyles()
  const terminal = new Terminal({
    fontFamily: "ui-monospace, SFMono-Regular, Menlo, Consolas, monospace",
    fontSize: 13,
    cursorBlink: true,
    theme: { background: "#14161b" },
  })
  const fit = new FitAddon()
  terminal.loadAddon(fit)
  terminal.open(element)
  fit.fit()
  terminal.focus()

  const params = new URLSearchParams({ task, cols: `${terminal.cols}`, rows: `${terminal.rows}` })
  const url = new URL(`./shell?${params}`, location.href)
  url.protocol = url.protocol.replace("http", "ws")
  url.hash = ""
  const socket = new WebSocket(url, key === "none" ? [] : ["meshd-shell", key]) // a server without keys knows no subprotocol
  socket.binaryType = "arraybuffer"
  let ended = false
  const end = (says: string) => {
    if (!ended) onState(says)
    ended = true
    terminal.options.disableStdin = true
  }
  socket.onopen = () => {
    onState("Connected. Close the window to exit the shell.")
  }
  socket.onmessage = ({ data }) => {
    if (typeof data !== "string") {
      terminal.write(new Uint8Array(data))
      return
    }
    const { exit, error }: End = JSON.parse(data)
    end(error ?? (exit === 126 || exit === 127 ? "This image has no shell." : `The shell exited with code ${exit}.`))
  }
  socket.onclose = () => end("The connection to the shell was lost.")

  const encoder = new TextEncoder()
  terminal.onData(text => socket.readyState === WebSocket.OPEN && socket.send(encoder.encode(text)))
  terminal.onResize(({ cols, rows }) => {
    if (socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify({ cols, rows }))
  })
  const resized = new ResizeObserver(() => fit.fit())
  resized.observe(element)
  return () => {
    ended = true
    resized.disconnect()
    socket.close()
    terminal.dispose()
    forbidStyles()
  }
}
