import { useEffect, useRef, useState } from "preact/hooks"
import { messageOf, sessionKey } from "../data/api"
import { titleOf } from "../data/tasks"
import type { Task } from "../data/types"
import { Dialog } from "../parts/dialog"

/** Shell is a terminal with a shell in the container of a task. */
export function Shell({ task }: { task: Task }) {
  const screen = useRef<HTMLDivElement>(null)
  const [state, setState] = useState("Connecting …")
  useEffect(() => {
    let close = () => {}
    let closed = false
    const open = async () => {
      const { openTerminal } = await import("./terminal.js")
      if (!closed && screen.current) close = openTerminal(screen.current, task.id, sessionKey(), setState)
    }
    open().catch(error => setState(messageOf(error)))
    return () => {
      closed = true
      close()
    }
  }, [task.id])
  return (
    <Dialog title={`Shell in ${titleOf(task)}`} wide>
      <div class="shell" ref={screen} tabIndex={-1} />
      <p class="hint" role="status">
        {state}
      </p>
    </Dialog>
  )
}
