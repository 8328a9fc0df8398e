import type { ComponentChildren } from "preact"
import { messageOf } from "../data/api"
import { Mark } from "./health"
import type { Loaded } from "./load"

/** Empty tells that there is nothing to show, and what to do about it. */
export const Empty = ({ title, children }: { title: string; children?: ComponentChildren }) => (
  <div class="empty">
    <h2>{title}</h2>
    {children}
  </div>
)

export const Loading = ({ what }: { what: string }) => (
  <p class="loading" role="status">
    Loading {what} …
  </p>
)

export const Failed = ({ error, retry }: { error: unknown; retry?: () => void }) => (
  <div class="failed" role="alert">
    <p>{messageOf(error)}</p>
    {retry && (
      <button type="button" onClick={retry}>
        Try again
      </button>
    )}
  </div>
)

/** Pending stands in for a value that has not arrived. */
export const Pending = ({ of, what }: { of: Loaded<unknown>; what: string }) =>
  of.error ? <Failed error={of.error} retry={of.reload} /> : <Loading what={what} />

export const Warnings = ({ texts }: { texts?: readonly string[] | null }) =>
  texts?.map(text => (
    <p key={text} class="caution">
      <Mark level="warning" /> {text}
    </p>
  ))
