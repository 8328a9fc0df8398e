/** bytes formats a size with three digits at most, such as "1.5 GB". */
export const bytes = (n: number) => scaled(n, 1000, ["B", "kB", "MB", "GB", "TB", "PB"])

/** memory formats a size in the units of memory limits and docker stats, such as "512 MiB". */
export const memory = (n: number | undefined) =>
  n === undefined ? "–" : scaled(n, 1024, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"])

/** processor formats a number of cores as docker stats does: one core is 100 %. */
export const processor = (cores: number | undefined) =>
  cores === undefined ? "–" : `${Number((cores * 100).toFixed(cores < 0.1 ? 1 : 0))} %`

function scaled(n: number, base: number, units: string[]): string {
  let unit = 0
  while (n >= 999.5 && unit < units.length - 1) {
    n /= base
    unit++
  }
  return `${n >= 10 || unit === 0 ? Math.round(n) : Number(n.toFixed(1))} ${units[unit]}`
}

/** number formats a count with separators for thousands. */
export const number = (n: number) => n.toLocaleString("en")

/** count formats a number of things, such as "1 task" or "3 tasks". */
export const count = (n: number, thing: string) => `${number(n)} ${thing}${n === 1 ? "" : "s"}`

/** rate formats a number of events a second. */
export function rate(n: number, unit = ""): string {
  const amount = n > 0 && n < 0.1 ? "< 0.1" : n < 10 ? Number(n.toFixed(1)) : number(Math.round(n))
  return `${amount}${unit}/s`
}

const twoDigits = (n: number) => number(Number(n.toPrecision(2)))

/** latency formats seconds, of which zero means unknown. */
export const latency = (s: number) => (s === 0 ? "–" : s < 1 ? `${twoDigits(s * 1000)} ms` : `${twoDigits(s)} s`)

/** finePercent formats a share that matters even if it is small. */
export const finePercent = (share: number) => (share === 0 ? "–" : `${twoDigits(share * 100)} %`)

export const percent = (share: number) => `${Math.round(share * 100)} %`

const units: [seconds: number, name: string][] = [
  [86_400, "d"],
  [3600, "h"],
  [60, "min"],
  [1, "s"],
]

/** duration formats milliseconds in one unit, such as "5 min". */
export function duration(milliseconds: number): string {
  const seconds = Math.max(0, Math.floor(milliseconds / 1000))
  const [size, name] = units.find(([size]) => seconds >= size * (size === 86_400 ? 2 : 1)) ?? [1, "s"]
  return `${Math.floor(seconds / size)} ${name}`
}

/** imageName returns an image without its digest, unless that is all that it has. */
export function imageName(image: string): string {
  const [name = image, digest] = image.split("@sha256:")
  return digest && !name.slice(name.lastIndexOf("/") + 1).includes(":") ? `${name}@${digest.slice(0, 12)}` : name
}

/** imageTitle returns the last part of an image's name, for lists with little room. */
export const imageTitle = (image: string) => imageName(image).replace(/^.*\//, "")

/** byName compares names as people do: web.2 comes before web.10. */
export const byName = new Intl.Collator("en", { numeric: true }).compare

export const fromBase64 = (text: string) => Uint8Array.from(atob(text), c => c.charCodeAt(0))
