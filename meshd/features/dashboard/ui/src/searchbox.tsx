import { Box, FileText, HardDrive, KeyRound, Layers, Network, Search, Server } from "lucide"
import { useEffect, useRef, useState } from "preact/hooks"
import { get } from "./data/api"
import { type Entry, find } from "./data/search"
import { Icon } from "./parts/icon"
import { useLoaded } from "./parts/load"
import { link } from "./route"

const icons = {
  service: Box,
  node: Server,
  network: Network,
  stack: Layers,
  secret: KeyRound,
  config: FileText,
  volume: HardDrive,
}

/** urlOf returns the page of an entry. Secrets and configs stand in lists only. */
const urlOf = ({ kind, id, name }: Entry) =>
  kind === "secret" || kind === "config" ? link([`${kind}s`], { find: name }) : link([`${kind}s`, id])

/** SearchBox finds everything by name, ID, image, address or port. The key "/" leads to it. */
export function SearchBox() {
  const input = useRef<HTMLInputElement>(null)
  const [text, setText] = useState("")
  const [chosen, setChosen] = useState(0)
  const isOpen = text !== ""
  const volumes = useLoaded(async signal => (isOpen ? get<{ Name: string }[]>("mesh/volumes", signal) : []), [isOpen])
  const found = find(
    text,
    volumes.value?.map(v => v.Name),
  )
  const current = Math.min(chosen, found.length - 1)

  useEffect(() => {
    const focus = (event: KeyboardEvent) => {
      const typing = event.target instanceof HTMLElement && event.target.matches("input, textarea, select")
      if (event.key !== "/" || typing || event.ctrlKey || event.metaKey || document.querySelector("dialog[open]"))
        return
      event.preventDefault()
      input.current?.focus()
    }
    document.addEventListener("keydown", focus)
    return () => document.removeEventListener("keydown", focus)
  }, [])

  const close = () => {
    setText("")
    setChosen(0)
    input.current?.blur()
  }
  const keys: Record<string, () => void> = {
    ArrowDown: () => setChosen(Math.min(current + 1, found.length - 1)),
    ArrowUp: () => setChosen(Math.max(current - 1, 0)),
    Escape: close,
    Enter: () => {
      const entry = found[current]
      if (!entry) return
      location.hash = urlOf(entry)
      close()
    },
  }
  const press = (event: KeyboardEvent) => {
    const action = keys[event.key]
    if (!action) return
    event.preventDefault()
    action()
  }
  return (
    <search class="search">
      <Icon of={Search} />
      <input
        ref={input}
        type="text"
        role="combobox"
        placeholder="Search"
        aria-label="Search services, nodes, networks, volumes, images, addresses and ports"
        aria-expanded={text !== ""}
        aria-controls="found"
        aria-activedescendant={found.length > 0 ? `found-${current}` : undefined}
        autocomplete="off"
        spellcheck={false}
        value={text}
        onInput={e => {
          setText(e.currentTarget.value)
          setChosen(0)
        }}
        onKeyDown={press}
        onBlur={() => setTimeout(() => setText(""), 200)}
      />
      <kbd aria-hidden="true">/</kbd>
      {text.trim() && <Results found={found} current={current} text={text} />}
    </search>
  )
}

function Results({ found, current, text }: { found: Entry[]; current: number; text: string }) {
  return (
    <div id="found" role="listbox" aria-label="Results">
      {found.map((entry, i) => (
        <a
          key={`${entry.kind} ${entry.id}`}
          id={`found-${i}`}
          role="option"
          aria-selected={i === current}
          tabIndex={-1}
          href={urlOf(entry)}
        >
          <Icon of={icons[entry.kind]} />
          <span>{entry.name}</span>
          <small>{entry.detail ?? entry.kind}</small>
        </a>
      ))}
      {found.length === 0 && <p>Nothing is called “{text.trim()}”.</p>}
    </div>
  )
}
