import { count } from "../data/format"
import { isUpdating } from "../data/health"
import type { Service } from "../data/types"
import { useLoaded } from "../parts/load"
import { compare, readVersions, StackFile } from "../parts/stackfile"
import { see, update } from "./change"
import { docker } from "./command"
import { Confirm } from "./confirm"

/**
 * RollBack returns a service to its previous version. That is also the way to stop an update, since Docker's API cannot
 * pause one.
 */
export function RollBack({ service }: { service: Service }) {
  const { id, name } = service
  const updating = isUpdating(service)
  const { updated = 0, total = 0 } = service.update ?? {}
  // The versions that are shown are read last. So if they differ from those that are checked, the check fails.
  const found = useLoaded(
    async signal => ({ seen: await see(`services/${id}`, signal), shown: await readVersions(id, signal) }),
    [id],
  )
  const { Spec, PreviousSpec } = found.value?.shown ?? {}
  const changes = PreviousSpec ? compare(PreviousSpec, Spec).filter(l => l.change) : []
  return (
    <Confirm
      title={updating ? `Stop the update of ${name}` : `Roll back ${name}`}
      preview={found}
      effects={
        !PreviousSpec ? (
          <p>This service has no previous version.</p>
        ) : (
          <>
            <p>
              {updating && `${updated} of ${count(total, "task")} already run the new version and will be replaced. `}
              The service returns to its previous settings:
            </p>
            {changes.length > 0 ? (
              <StackFile lines={changes} />
            ) : (
              <p>There is no difference, but all tasks may restart.</p>
            )}
          </>
        )
      }
      command={docker("service", "rollback", name)}
      confirm={updating ? "Stop and roll back" : "Roll back"}
      disabled={!PreviousSpec}
      run={() => update(found.value?.seen, spec => spec, { rollback: "previous" })}
      done={`${name} returns to its previous version.`}
    />
  )
}
