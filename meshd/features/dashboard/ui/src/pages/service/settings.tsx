import { useState } from "preact/hooks"
import type { Service } from "../../data/types"
import { useLoaded } from "../../parts/load"
import { compare, readVersions, StackFile } from "../../parts/stackfile"
import { Failed, Loading } from "../../parts/states"

/** Settings shows a service as a stack file, and what its last change was. */
export function Settings({ service }: { service: Service }) {
  const [marked, setMarked] = useState(true)
  const found = useLoaded(signal => readVersions(service.id, signal), [service.id, service.version])
  if (found.error) return <Failed error={found.error} retry={found.reload} />
  if (!found.value) return <Loading what="settings" />
  const { Spec, PreviousSpec } = found.value
  const lines = compare(Spec, PreviousSpec)
  return (
    <>
      <div class="filters">
        <p>The current settings, in the form of a stack file. Variables and passwords are hidden.</p>
        {lines.some(l => l.change) && (
          <label class="check">
            <input type="checkbox" checked={marked} onChange={e => setMarked(e.currentTarget.checked)} /> Mark the last
            change
          </label>
        )}
      </div>
      <StackFile lines={marked ? lines : compare(Spec, Spec)} />
    </>
  )
}
