import { post, send } from "./api"

/** Backup is a backup of a volume. Without an ID, its notes say why there is none. See the Go package meshd/report. */
export interface Backup {
  ID: string
  Volume: string
  Service?: string
  /** Hostname is set if each node has its own data under this name. */
  Hostname?: string
  Time?: string
  Size: number
  Notes?: string[]
}

/** Operation is a backup, a restore, a move or an import. */
export interface Operation {
  ID: string
  Action: string
  Volumes: string[]
  From?: string
  To?: string
  Phase: string
  Since: string
  Step?: string
  Done?: number
  Total?: number
  Error?: string
  Kept?: { Name: string; Hostname: string; Until?: string }[]
  Warnings?: string[]
}

export interface RestorePlan {
  Backups: Backup[]
  NodeID: string
  Hostname: string
  Effects?: string[]
  Warnings?: string[]
}

export const hasEnded = (op: Operation) => op.Phase === "done" || op.Phase === "failed"

export const volumePath = (name: string, action: string) => `mesh/volumes/${encodeURIComponent(name)}/${action}`

export const planRestore = ({ Volume, ID }: Backup) =>
  send<RestorePlan>(volumePath(Volume, "restore"), { ID, DryRun: true })

/** startRestore starts the restore that the user has seen, and returns its warnings. */
export async function startRestore(backup: Backup, seen: RestorePlan) {
  const effectsOf = (p: RestorePlan) => JSON.stringify([p.NodeID, p.Effects?.slice().sort(), p.Warnings?.length])
  if (effectsOf(await planRestore(backup)) !== effectsOf(seen)) {
    throw new Error("The volume has changed meanwhile, so nothing was restored. Close this window, and look again.")
  }
  return post(volumePath(backup.Volume, "restore"), { ID: backup.ID, To: seen.NodeID, Replace: !!seen.Effects?.length })
}
