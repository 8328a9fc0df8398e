import { now } from "../data/clock"
import { duration } from "../data/format"

const exact = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" })

/** exactTime formats a time with its date and zone, or returns "" if there is none. */
export const exactTime = (time?: string) => (time ? exact.format(new Date(time)) : "")

/** Ago shows how long ago a time was. The exact time is its tooltip. */
export function Ago({ time, suffix = " ago" }: { time: string | number | undefined; suffix?: string }) {
  const date = new Date(time ?? Number.NaN)
  if (Number.isNaN(date.getTime())) return null
  return (
    <time dateTime={date.toISOString()} title={exact.format(date)}>
      {duration(now.value - date.getTime())}
      {suffix}
    </time>
  )
}
