import { Clock } from "lucide"
import { byName, imageTitle, memory, processor } from "../data/format"
import { healthOf, isBad, isJob, isUpdating, worse } from "../data/health"
import { services } from "../data/stacks"
import type { Service } from "../data/types"
import { currentUsage, type UsageReport } from "../data/usage"
import { Status } from "../parts/health"
import { Icon } from "../parts/icon"
import { usePolled } from "../parts/load"
import { Page } from "../parts/page"
import { type Column, Table } from "../parts/table"
import { link } from "../route"
import { Filters, useFilter } from "./filters"
import { NoServices } from "./noservices"
import { UsageNote } from "./usage"

/** portsOf returns where a service is published, such as "8080", "127.0.0.1:6379" or "shop.example.com". */
export function portsOf(s: Service): string {
  const ports = (s.ports ?? []).filter(p => p.published)
  const names = ports.flatMap(p => {
    const port = `${p.published}${p.protocol === "tcp" ? "" : `/${p.protocol}`}`
    return p.on?.map(place => `${place}:${port}`) ?? [port]
  })
  return [...(s.hosts ?? []), ...names].join(", ")
}

/** tasksOf returns how many of the wanted tasks run, or how many tasks of a job have done their work. */
export const tasksOf = (s: Service) => (isJob(s) ? `${s.completed ?? 0} done` : `${s.running ?? 0} of ${s.wanted ?? 0}`)

const columns: Column<Service>[] = [
  {
    head: "Name",
    cell: s => (
      <>
        <a href={link(["services", s.id])}>{s.name}</a>
        {s.schedule && (
          <span class="note" title={`Runs on the schedule ${s.schedule}`}>
            <Icon of={Clock} size={13} />
          </span>
        )}
      </>
    ),
    sort: (a, b) => byName(a.name, b.name),
  },
  {
    head: "Status",
    cell: s => <Status {...healthOf(s)} />,
    sort: (a, b) => worse(healthOf(a).level, healthOf(b).level),
  },
  { head: "Tasks", cell: tasksOf, kind: "number", sort: (a, b) => (a.running ?? 0) - (b.running ?? 0) },
  {
    head: "Published",
    cell: s => <span title={portsOf(s)}>{portsOf(s)}</span>,
    kind: "extra",
    sort: (a, b) => byName(portsOf(a), portsOf(b)),
  },
  {
    head: "Image",
    cell: s => <span title={s.image}>{imageTitle(s.image)}</span>,
    kind: "extra",
    sort: (a, b) => byName(a.image, b.image),
  },
]

/** ServiceTable lists services with what they use now. A narrow table leaves out their ports and images. */
export function ServiceTable({ rows, narrow }: { rows: readonly Service[]; narrow?: boolean }) {
  const usage = usePolled<UsageReport>("mesh/usage", 10)
  const current = currentUsage(usage.value)
  const figure = (of: "CPU" | "Memory", format: typeof memory): Column<Service> => ({
    head: of,
    cell: s => format(current.get(s.id)?.[of]),
    kind: "number extra",
    sort: (a, b) => (current.get(a.id)?.[of] ?? -1) - (current.get(b.id)?.[of] ?? -1),
  })
  const shown = [
    ...columns.filter(c => !narrow || !c.kind?.includes("extra")),
    figure("CPU", processor),
    figure("Memory", memory),
  ]
  return (
    <>
      <Table label="Services" rows={rows} columns={shown} keyOf={s => s.id} />
      <UsageNote usage={usage} />
    </>
  )
}

const filters = {
  problems: { title: "With problems", test: (s: Service) => isBad(healthOf(s).level) },
  updating: { title: "Updating", test: isUpdating },
}

export function Services() {
  const { rows, ...chosen } = useFilter(services.value, filters)
  return (
    <Page title="Services">
      {services.value.length === 0 ? (
        <NoServices />
      ) : (
        <>
          <Filters {...chosen} />
          <ServiceTable rows={rows} />
        </>
      )}
    </Page>
  )
}
