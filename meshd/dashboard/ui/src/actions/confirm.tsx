import type { ComponentChildren } from "preact"
import { useState } from "preact/hooks"
import { messageOf } from "../data/api"
import { Command } from "../parts/copy"
import { closeDialog, Dialog } from "../parts/dialog"
import { notify } from "../parts/notice"

interface Props {
  title: string
  /** effects tells what will happen. */
  effects: ComponentChildren
  /** command is the docker command that does the same. */
  command: string
  /** confirm is the text of the button. */
  confirm: string
  disabled?: boolean
  /** run makes the change, and returns its warnings. */
  run: () => Promise<string[]>
  /** done is the message after success. */
  done: string
  /** children are the fields to fill in. */
  children?: ComponentChildren
}

/** Confirm asks before it changes the cluster. */
export function Confirm({ title, effects, command, confirm, disabled, run, done, children }: Props) {
  const [error, setError] = useState("")
  const [running, setRunning] = useState(false)
  const submit = async (event: Event) => {
    event.preventDefault()
    setRunning(true)
    setError("")
    try {
      const warnings = await run()
      closeDialog()
      notify([done, ...warnings].join(" Note: "))
    } catch (e) {
      setError(messageOf(e))
      setRunning(false)
    }
  }
  return (
    <Dialog title={title}>
      <form onSubmit={submit}>
        {children}
        <div class="effects">{effects}</div>
        <p class="hint">The same on the command line:</p>
        <Command text={command} />
        {error && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        <footer>
          <button type="button" onClick={closeDialog}>
            Cancel
          </button>
          <button type="submit" class="primary" disabled={disabled || running}>
            {running ? "Please wait …" : confirm}
          </button>
        </footer>
      </form>
    </Dialog>
  )
}
