import { readChanges } from "../../data/events"
import { live } from "../../data/state"
import { useLoaded } from "../../parts/load"
import { Failed, Loading } from "../../parts/states"
import { ChangeList } from "../changes"

/** History shows the events of a service. It loads them again when the service changes. */
export function History({ id }: { id: string }) {
  const service = live.service.value.get(id)
  const filters = { type: ["service"], service: [id] }
  const changes = useLoaded(signal => readChanges(0, filters, signal), [id, service?.version, service?.update?.state])
  if (changes.error) return <Failed error={changes.error} retry={changes.reload} />
  if (!changes.value) return <Loading what="events" />
  if (changes.value.length === 0) return <p class="quiet-text">The managers remember no event of this service.</p>
  return <ChangeList changes={changes.value} named={false} />
}
