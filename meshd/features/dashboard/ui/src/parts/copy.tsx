import { Check, Copy } from "lucide"
import { useRef, useState } from "preact/hooks"
import { Icon } from "./icon"

/** Command shows a command line with a button that copies it. */
export function Command({ text }: { text: string }) {
  const code = useRef<HTMLElement>(null)
  const [copied, setCopied] = useState(false)
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text)
      setCopied(true)
      setTimeout(() => setCopied(false), 2_000)
    } catch {
      // Browsers refuse this on pages without TLS. The user can copy the selected text.
      if (code.current) getSelection()?.selectAllChildren(code.current)
    }
  }
  return (
    <div class="command">
      <code ref={code}>{text}</code>
      <button type="button" class="quiet" onClick={copy} aria-label={copied ? "Copied" : "Copy the command"}>
        <Icon of={copied ? Check : Copy} />
      </button>
    </div>
  )
}
