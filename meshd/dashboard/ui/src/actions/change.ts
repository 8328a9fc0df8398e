import { get, messageOf, post, query } from "../data/api"
import { type Distribution, type ServiceSpec, withImage } from "./spec"

/** Stored is an object of Docker's API with the version that an update has to name. */
interface Stored<Spec> {
  Version: { Index: number }
  Spec: Spec
}

export interface NodeSpec {
  Availability: string
  [field: string]: unknown
}

const attempts = 5

/** update changes the spec of an object. It starts again if the object changed meanwhile, as it does during a rollout. */
async function update<Spec>(path: string, change: (spec: Spec) => Spec, params: Record<string, string> = {}) {
  for (let attempt = 1; ; attempt++) {
    const { Version, Spec } = await get<Stored<Spec>>(path)
    try {
      return await post(`${path}/update?${query({ ...params, version: Version.Index })}`, change(Spec))
    } catch (e) {
      if (attempt === attempts || !messageOf(e).includes("update out of sequence")) throw e
    }
  }
}

export const changeService = (id: string, change: (spec: ServiceSpec) => ServiceSpec) =>
  update(`services/${id}`, change)

/** changeImage gives a service another image. The nodes find it by themselves if the registry cannot be asked from here. */
export async function changeImage(id: string, image: string) {
  const found = await get<Distribution>(`distribution/${image}/json`).catch(() => undefined)
  return changeService(id, spec => withImage(spec, image, found))
}

/** rollBack fails if the spec changes meanwhile, since a second rollback would undo one that has just begun. */
export function rollBack(id: string) {
  let first: string | undefined
  const unchanged = (spec: ServiceSpec) => {
    first ??= JSON.stringify(spec)
    if (first !== JSON.stringify(spec)) throw new Error("The service has just changed. Check it, and try again.")
    return spec
  }
  return update(`services/${id}`, unchanged, { rollback: "previous" })
}

export const setAvailability = (id: string, availability: string) =>
  update<NodeSpec>(`nodes/${id}`, spec => ({ ...spec, Availability: availability }))
