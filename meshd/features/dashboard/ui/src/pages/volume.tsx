import { BackUp, Restore } from "../actions/volume"
import { get, hasRole, query } from "../data/api"
import { type Backup, hasEnded, type Operation } from "../data/backups"
import { bytes } from "../data/format"
import type { Health } from "../data/types"
import { DialogButton } from "../parts/dialog"
import { Status } from "../parts/health"
import { useLoaded, usePolled } from "../parts/load"
import { Page, Section } from "../parts/page"
import { Pending, Warnings } from "../parts/states"
import { Ago, exactTime } from "../parts/time"
import { link } from "../route"
import { type Volume, VolumeTable } from "./volumes"

/** VolumePage shows the copies of a volume, its operations and its backups. Backups may exist without a copy. */
export function VolumePage({ name }: { name: string }) {
  const volumes = usePolled<Volume[]>("mesh/volumes", 5)
  const operations = usePolled<Operation[]>(`mesh/volume-operations?${query({ volume: name })}`, 1)
  const copies = volumes.value?.filter(v => v.Name === name)
  const usable = copies?.filter(v => !v.Remote && !v.Invalid && !v.Missing) ?? []
  const ended = operations.value?.filter(hasEnded).map(op => op.ID)
  const sent = () => {
    operations.reload()
    window.scrollTo(0, 0) // the list of backups may be long
  }
  const actions = usable.map(v => (
    <DialogButton key={v.NodeID} opens={<BackUp volume={v} sent={sent} />}>
      {usable.length > 1 ? `Back up on ${v.Hostname}` : "Back up now"}
    </DialogButton>
  ))
  return (
    <Page title={name} above={<a href={link(["volumes"])}>Volumes</a>} actions={hasRole("deployer") && actions}>
      <Section title="Data">
        {copies ? (
          <VolumeTable rows={copies} empty="No node has this volume." />
        ) : (
          <Pending of={volumes} what="the volume" />
        )}
      </Section>
      <Section title="Recent operations">
        {operations.value ? <Operations all={operations.value} /> : <Pending of={operations} what="operations" />}
      </Section>
      {hasRole("deployer") && ended && <Backups name={name} version={ended.join()} sent={sent} />}
    </Page>
  )
}

function healthOf({ Action, Phase }: Operation): Health {
  if (Phase === "done") return { level: "ok", says: `${Action} finished` }
  return Phase === "failed"
    ? { level: "error", says: `${Action} failed` }
    : { level: "busy", says: `${Action} in progress` }
}

/** Operations shows the newest operations, and all that have not ended. */
export const Operations = ({ all }: { all: Operation[] }) => (
  <ul class="entries">
    {all.length === 0 && <li class="quiet-text">None.</li>}
    {all
      .filter((op, i) => i < 3 || !hasEnded(op))
      .map(op => (
        <li key={op.ID}>
          <p>
            <Status {...healthOf(op)} /> · {op.Volumes.join(", ")} on {op.To || op.From} ·{" "}
            {hasEnded(op) ? <Ago time={op.Since} /> : op.Step || op.Phase}
            {!!op.Done && `, ${bytes(op.Done)}${op.Total ? ` of ${bytes(op.Total)}` : ""}`}
          </p>
          {op.Error && <p class="error">{op.Error}</p>}
          {op.Kept?.map(k => (
            <p key={`${k.Hostname} ${k.Name}`} class="quiet-text">
              The former data stays in volume {k.Name} on {k.Hostname} until {exactTime(k.Until) || "you remove it"}.
            </p>
          ))}
          <Warnings texts={op.Warnings} />
        </li>
      ))}
  </ul>
)

/** Backups lists the backups of a volume. That reads the target, so it loads them only when version changes. */
function Backups({ name, version, sent }: { name: string; version: string; sent: () => void }) {
  const found = useLoaded(signal => get<Backup[]>(`mesh/volume-backups?${query({ volume: name })}`, signal), [version])
  return (
    <Section title="Backups">
      {!found.value && <Pending of={found} what="backups" />}
      <ul class="entries">
        {found.value?.length === 0 && <li class="quiet-text">No backup yet.</li>}
        {found.value?.map(b => (
          <li key={b.ID}>
            {b.ID && (
              <header>
                <p>
                  <strong>{exactTime(b.Time)}</strong> · <Ago time={b.Time} /> ·{" "}
                  {[bytes(b.Size), b.Service, b.Hostname, b.ID.slice(0, 8)].filter(Boolean).join(" · ")}
                </p>
                <DialogButton opens={<Restore backup={b} sent={sent} />}>Restore</DialogButton>
              </header>
            )}
            <Warnings texts={b.Notes} />
          </li>
        ))}
      </ul>
    </Section>
  )
}
