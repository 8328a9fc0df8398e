export interface ServerEvent {
  type: string
  data: string
}

/**
 * eventParser returns a function that takes the text of an event stream in chunks, and calls emit for each event.
 * It reads what meshd sends: the fields event and data, and comments.
 */
export function eventParser(emit: (event: ServerEvent) => void): (chunk: string) => void {
  let rest = ""
  let type = ""
  let data: string[] = []

  function line(text: string) {
    if (text === "") {
      if (data.length > 0) emit({ type: type || "message", data: data.join("\n") })
      type = ""
      data = []
      return
    }
    const [, field, value = ""] = text.match(/^([^:]*)(?:: ?)?(.*)$/s) ?? []
    if (field === "event") type = value
    if (field === "data") data.push(value)
  }

  return chunk => {
    // An event may be megabytes in one line. Only the new chunk is searched for its end.
    if (!chunk.includes("\n")) {
      rest += chunk
      return
    }
    const lines = (rest + chunk).split("\n")
    rest = lines.pop() ?? ""
    for (const text of lines) line(text.endsWith("\r") ? text.slice(0, -1) : text)
  }
}
