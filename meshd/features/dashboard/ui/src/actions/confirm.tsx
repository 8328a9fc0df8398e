import type { ComponentChildren } from "preact"
import { useState } from "preact/hooks"
import { messageOf } from "../data/api"
import { Command } from "../parts/copy"
import { closeDialog, Dialog } from "../parts/dialog"
import type { Loaded } from "../parts/load"
import { notify } from "../parts/notice"
import { Pending } from "../parts/states"

interface Props {
  title: string
  /** preview is what effects is based on. Nothing can be confirmed before it has arrived. */
  preview?: Loaded<unknown>
  /** effects tells what will happen. */
  effects: ComponentChildren
  /** command is the command that does the same. */
  command: string
  /** confirm is the text of the button. */
  confirm: string
  disabled?: boolean
  /** typed is a name that the user must type first. */
  typed?: string
  /** run makes the change, and returns its warnings. */
  run: () => Promise<string[]>
  /** done is the message after success. */
  done: string
  /** children are the fields to fill in. */
  children?: ComponentChildren
}

/** Confirm asks before it changes the cluster. */
export function Confirm({ title, preview, effects, command, confirm, disabled, typed, run, done, children }: Props) {
  const [error, setError] = useState("")
  const [running, setRunning] = useState(false)
  const [name, setName] = useState("")
  const pending = preview && preview.value === undefined ? preview : undefined
  const blocked = disabled || !!pending || running || (!!typed && name.trim() !== typed)
  const submit = async (event: Event) => {
    event.preventDefault()
    if (blocked) return
    const form = event.currentTarget as HTMLElement // the user may close it before the response arrives
    setRunning(true)
    setError("")
    try {
      const warnings = await run()
      if (form.isConnected) closeDialog()
      notify([done, ...warnings].join(" Note: "))
    } catch (e) {
      if (!form.isConnected) notify(`${title}: ${messageOf(e)}`)
      setError(messageOf(e))
      setRunning(false)
    }
  }
  return (
    <Dialog title={title}>
      <form onSubmit={submit}>
        {children}
        <div class="effects">{pending ? <Pending of={pending} what="what would change" /> : effects}</div>
        {typed && (
          <label>
            Type {typed} to confirm
            <input value={name} onInput={e => setName(e.currentTarget.value)} autocomplete="off" autocapitalize="off" />
          </label>
        )}
        <p class="hint">The same on the command line:</p>
        <Command text={command} />
        {error && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        <footer>
          <button type="button" onClick={closeDialog} disabled={running}>
            Cancel
          </button>
          <button type="submit" class={typed ? "danger" : "primary"} disabled={blocked}>
            {running ? "Please wait …" : confirm}
          </button>
        </footer>
      </form>
    </Dialog>
  )
}
