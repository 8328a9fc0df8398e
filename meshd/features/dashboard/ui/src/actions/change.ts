import { get, messageOf, post, query } from "../data/api"
import { type Loaded, useLoaded } from "../parts/load"
import type { ServiceSpec } from "./spec"

/** Stored is an object of Docker's API with the version that an update has to name. */
interface Stored<Spec> {
  Version: { Index: number }
  Spec: Spec
  PreviousSpec?: Spec
}

/** Seen is an object as a dialog has shown it, and its path in the API. */
export type Seen<Spec> = Stored<Spec> & { path: string }

export interface NodeSpec {
  Availability: string
  [field: string]: unknown
}

export const see = async <Spec>(path: string, signal?: AbortSignal): Promise<Seen<Spec>> => ({
  ...(await get<Stored<Spec>>(path, signal)),
  path,
})

/** useService reads a service when a dialog opens. */
export const useService = (id: string): Loaded<Seen<ServiceSpec>> =>
  useLoaded(signal => see<ServiceSpec>(`services/${id}`, signal), [id])

export const changedMeanwhile = (what: string) =>
  new Error(`The ${what} has changed since this window opened, so nothing was done. Close it, and look again.`)

const attempts = 5

const specsOf = (o: Stored<unknown>) => JSON.stringify([o.Spec, o.PreviousSpec])

/**
 * update gives an object another spec, unless its spec is no longer the one that the user has seen. The manager refuses
 * any change after that check. A rollout changes only the version, so the update is then tried again.
 */
export async function update<Spec>(seen: Seen<Spec> | undefined, change: (spec: Spec) => Spec, params = {}) {
  if (!seen) throw new Error("The preview has not arrived yet.")
  for (let attempt = 1; ; attempt++) {
    const now = await get<Stored<Spec>>(seen.path)
    if (specsOf(now) !== specsOf(seen)) throw changedMeanwhile(seen.path.startsWith("nodes") ? "node" : "service")
    try {
      return await post(`${seen.path}/update?${query({ ...params, version: now.Version.Index })}`, change(now.Spec))
    } catch (e) {
      if (attempt === attempts || !messageOf(e).includes("update out of sequence")) throw e
    }
  }
}
