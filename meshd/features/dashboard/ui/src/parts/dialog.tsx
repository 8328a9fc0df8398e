import { signal } from "@preact/signals"
import { X } from "lucide"
import type { ComponentChildren, VNode } from "preact"
import { useEffect, useRef } from "preact/hooks"
import { Icon } from "./icon"

const shown = signal<VNode | null>(null)

export const openDialog = (dialog: VNode) => {
  shown.value = dialog
}

export const closeDialog = () => {
  shown.value = null
}

export const DialogButton = ({ opens, children }: { opens: VNode; children: ComponentChildren }) => (
  <button type="button" onClick={() => openDialog(opens)}>
    {children}
  </button>
)

/** DialogHost shows the dialog that is open. */
export const DialogHost = () => shown.value

/** Dialog is a window above the page. It takes the focus, and gives it back when it closes. */
export function Dialog({ title, wide, children }: { title: string; wide?: boolean; children: ComponentChildren }) {
  const element = useRef<HTMLDialogElement>(null)
  useEffect(() => {
    const dialog = element.current
    dialog?.showModal()
    dialog?.querySelector<HTMLElement>("input, .shell")?.focus()
    return () => dialog?.close()
  }, [])
  return (
    <dialog ref={element} class={wide ? "wide" : ""} aria-labelledby="dialog-title" onCancel={closeDialog}>
      <header>
        <h2 id="dialog-title">{title}</h2>
        <button type="button" class="quiet" onClick={closeDialog} aria-label="Close">
          <Icon of={X} />
        </button>
      </header>
      {children}
    </dialog>
  )
}
