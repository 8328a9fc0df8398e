import { messageOf, query } from "../data/api"
import { count, memory, processor } from "../data/format"
import { currentUsage, type UsageReport } from "../data/usage"
import { Chart } from "../parts/chart"
import { type Loaded, usePolled } from "../parts/load"

/** useHistory follows what a service and its tasks have used in the last hour. */
export const useHistory = (of: { service: string; task?: string }) =>
  usePolled<UsageReport>(`mesh/usage?${query({ ...of, history: 1 })}`, 20)

/** UsageCharts shows processor and memory of the service of a report, or of one of its tasks. */
export function UsageCharts({ report, id }: { report: UsageReport | undefined; id: string }) {
  const current = currentUsage(report).get(id)
  const { History, CPULimit, MemoryLimit } = current ?? report?.Services?.find(s => s.ID === id) ?? {}
  if (report && !current && !History) return null
  const samples = (of: "CPU" | "Memory") =>
    History?.[of].map((value, i) => (History.Memory[i] || History.CPU[i] ? value : undefined)) ?? []
  const step = report?.Step ?? 1
  return (
    <div class="charts">
      <Chart
        title="CPU"
        samples={samples("CPU")}
        step={step}
        current={current?.CPU}
        limit={CPULimit}
        least={0.1}
        format={processor}
      />
      <Chart
        title="Memory"
        samples={samples("Memory")}
        step={step}
        current={current?.Memory}
        limit={MemoryLimit}
        least={2 ** 20}
        format={memory}
      />
    </div>
  )
}

/** TaskCharts loads the history of one task, which the report of a service with many tasks leaves out. */
export function TaskCharts({ service, task }: { service: string; task: string }) {
  const usage = useHistory({ service, task })
  return usage.error ? <UsageNote usage={usage} /> : <UsageCharts report={usage.value} id={task} />
}

/** UsageNote says why figures are missing or too low. */
export function UsageNote({ usage }: { usage: Pick<Loaded<UsageReport>, "value" | "error"> }) {
  if (usage.error) return <p class="quiet-text">CPU and memory are not available: {messageOf(usage.error)}</p>
  const [first, ...others] = usage.value?.Missing ?? []
  if (!first) return null
  return (
    <p class="quiet-text">
      CPU and memory are incomplete for {first.Node} ({first.Reason})
      {others.length > 0 && ` and ${count(others.length, "more node")}`}.
    </p>
  )
}
