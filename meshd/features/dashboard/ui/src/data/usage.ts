// The response of /mesh/usage. The Go package meshd/observe/usage defines it.

/** Usage is what a service or a task uses: the processor in cores, and memory in bytes. */
export interface Usage {
  ID: string
  CPU: number
  Memory: number
  CPULimit?: number
  MemoryLimit?: number
  /** History has the oldest sample first, and ends now. Both figures are zero where there is no sample. */
  History?: { CPU: number[]; Memory: number[] }
}

export interface UsageReport {
  /** Step is the number of seconds between two samples. */
  Step: number
  Services: (Usage & { Measured: number; Tasks?: Usage[] })[] | null
  Missing?: { Node: string; Reason: string }[]
}

/** currentUsage returns the services and tasks that have current figures, by their IDs. */
export function currentUsage(report: UsageReport | undefined): Map<string, Usage> {
  const measured = (report?.Services ?? []).filter(s => s.Measured > 0)
  return new Map(measured.flatMap(s => [s, ...(s.Tasks ?? [])]).map(u => [u.ID, u]))
}
