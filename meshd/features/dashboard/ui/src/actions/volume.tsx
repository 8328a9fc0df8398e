import { post, query } from "../data/api"
import { type Backup, planRestore, startRestore, volumePath } from "../data/backups"
import { bytes } from "../data/format"
import type { Volume } from "../pages/volumes"
import { useLoaded } from "../parts/load"
import { Warnings } from "../parts/states"
import { Ago, exactTime } from "../parts/time"
import { meshctl } from "./command"
import { Confirm } from "./confirm"

/** BackUp starts a backup. It calls sent also after an error, since the request may have arrived. */
export const BackUp = ({ volume, sent }: { volume: Volume; sent: () => void }) => (
  <Confirm
    title={`Back up ${volume.Name} on ${volume.Hostname}`}
    effects={<p>Tasks that write to the volume may pause or stop for a moment, as in a scheduled backup.</p>}
    command={meshctl("volume", "backup", "--node", volume.Hostname, volume.Name)}
    confirm="Back up"
    run={() => post(volumePath(volume.Name, `backup?${query({ node: volume.NodeID })}`)).finally(sent)}
    done="The backup has started. The volume's page shows its result."
  />
)

/** Restore shows what the manager would do for a restore, and starts that when the user has typed the volume's name. */
export function Restore({ backup, sent }: { backup: Backup; sent: () => void }) {
  const found = useLoaded(() => planRestore(backup), [backup.ID])
  const seen = found.value
  return (
    <Confirm
      title={`Restore ${backup.Volume}`}
      preview={found}
      effects={
        seen && (
          <>
            {seen.Backups.map(b => (
              <p key={b.ID}>
                <strong>{b.Volume}</strong> on {seen.Hostname} returns to <strong>{exactTime(b.Time)}</strong> (
                <Ago time={b.Time} />, {bytes(b.Size)}).
              </p>
            ))}
            <p>Services will no longer see what was written after that.</p>
            <p>{seen.Effects?.join(" ")}</p>
            <Warnings texts={seen.Warnings} />
          </>
        )
      }
      command={meshctl("volume", "restore", "--id", backup.ID.slice(0, 8), backup.Volume)}
      confirm="Replace the data"
      typed={seen && backup.Volume}
      run={async () => (seen ? startRestore(backup, seen).finally(sent) : [])}
      done="The restore has started. The volume's page shows its result."
    />
  )
}
