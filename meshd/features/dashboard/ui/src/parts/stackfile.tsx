import { get } from "../data/api"
import { stackFileOf } from "../data/stackfile"
import { networkName } from "../data/stacks"
import { type Line, linesOf } from "../data/yaml"

/** Versions are the specifications that Docker's API returns for a service. */
export interface Versions {
  Spec: unknown
  PreviousSpec?: unknown
}

/** readVersions reads the specifications of a service without the values that "meshctl stack diff" hides. */
export const readVersions = (id: string, signal: AbortSignal) => get<Versions>(`services/${id}?settings=1`, signal)

/** compare returns the stack file of a specification, with its differences from another one if there is one. */
export const compare = (now: unknown, before: unknown) =>
  linesOf(stackFileOf(now, networkName), stackFileOf(before ?? now, networkName))

/** StackFile shows lines of a stack file, and marks those that were added or removed. */
export const StackFile = ({ lines }: { lines: Line[] }) => (
  <div class="listing" role="group" aria-label="Stack file">
    {lines.map(({ text, change }, i) => (
      <div key={`${i}`}>{change === "added" ? <ins>{text}</ins> : change === "removed" ? <del>{text}</del> : text}</div>
    ))}
  </div>
)
