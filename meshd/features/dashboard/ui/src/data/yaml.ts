/** Octal is a number that people read in base 8, such as the mode of a file. */
export class Octal {
  constructor(readonly value: number) {}
}

/** Line is a line of a stack file. */
export interface Line {
  text: string
  /** change is "inside" for a key whose value has added or removed lines. */
  change?: "added" | "removed" | "inside"
}

export const isMapping = (v: unknown): v is Record<string, unknown> =>
  typeof v === "object" && v !== null && !Array.isArray(v) && !(v instanceof Octal)

const word = /^[a-z/]([\w./@=:+-]*[\w/])?$/i
const quantity = /^(\d+(h|m|s|ms|K|M|G))+$/
/** Some version of YAML reads these words as another type. */
const reserved = /^(y|n|yes|no|on|off|true|false|null|e[-+]?\d+)$/i
/** JSON leaves these characters as they are. YAML forbids them or breaks lines at them, or they reorder text. */
const invisible = /[\u007f-\u009f\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]/g

const quote = (text: string) =>
  JSON.stringify(text).replace(invisible, c => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`)

const quoteIfNeeded = (text: string) =>
  (word.test(text) && !reserved.test(text)) || quantity.test(text) ? text : quote(text)

/** inline returns a value on one line. It doubles dollar signs, which begin variables in the values of a stack file. */
function inline(value: unknown, write = quoteIfNeeded): string {
  if (typeof value === "string") return write(value.replaceAll("$", () => "$$"))
  if (value instanceof Octal) return `0o${value.value.toString(8)}`
  if (Array.isArray(value)) return `[${value.map(item => inline(item, quote)).join(", ")}]`
  return JSON.stringify(value)
}

/** linesOf returns a mapping as YAML, with the lines that differ from an earlier version. */
export function linesOf(now: object, before: object = now, indent = ""): Line[] {
  const [is, was] = [new Map(Object.entries(now)), new Map(Object.entries(before))]
  return [...new Set([...is.keys(), ...was.keys()])].flatMap(key => entry(key, is.get(key), was.get(key), indent))
}

const isBlock = (v: unknown): v is object => isMapping(v) && Object.keys(v).length > 0
const isBlockList = (v: unknown): v is object[] => Array.isArray(v) && v.length > 0 && v.every(isBlock)
const marked = (change: Line["change"], lines: Line[]) => lines.map(l => ({ ...l, change }))

function entry(key: string, now: unknown, before: unknown, indent: string): Line[] {
  const head = `${indent}${quoteIfNeeded(key)}:`
  const above = (lines: Line[]): Line[] => [
    { text: head, change: lines.some(l => l.change) ? "inside" : undefined },
    ...lines,
  ]
  if (isBlock(now) && isBlock(before)) return above(linesOf(now, before, `${indent}  `))
  if (isBlockList(now) && isBlockList(before)) return above(items(now, before, `${indent}  `))
  if (JSON.stringify(now) !== JSON.stringify(before)) {
    return [...marked("removed", entry(key, before, before, indent)), ...marked("added", entry(key, now, now, indent))]
  }
  return now === undefined ? [] : [{ text: now === null ? head : `${head} ${inline(now)}` }]
}

/** items returns the lines of a list. An item that has changed or moved is removed and added as a whole. */
function items(now: object[], before: object[], indent: string): Line[] {
  const item = (o: object) => linesOf(o).map((l, i) => ({ text: `${indent}${i === 0 ? "-" : " "} ${l.text}` }))
  const texts = now.map(o => JSON.stringify(o))
  const lines: Line[] = []
  let next = 0
  for (const old of before) {
    const at = texts.indexOf(JSON.stringify(old), next)
    if (at < 0) {
      lines.push(...marked("removed", item(old)))
      continue
    }
    lines.push(...marked("added", now.slice(next, at).flatMap(item)), ...item(old))
    next = at + 1
  }
  return [...lines, ...marked("added", now.slice(next).flatMap(item))]
}
