import { edges, useActivity } from "../../data/activity"
import { byName } from "../../data/format"
import type { Edge, Service } from "../../data/types"
import { figures, RefusalTable, traffic, Unmeasured } from "../../map/table"
import { usePolled } from "../../parts/load"
import { Section } from "../../parts/page"
import { Pending, Warnings } from "../../parts/states"
import { type Column, Table } from "../../parts/table"

/** Report has requests by route and by caller. The Go package meshd/observe/usage defines it. */
interface Report {
  Requests: (Edge["requests"] & { Service: string; Caller?: string; Host?: string; Path?: string })[]
  Missing?: { Node: string; Reason: string }[]
}

const from: Column<Edge> = { head: "Route or caller", cell: e => e.from, sort: (a, b) => byName(a.from, b.from) }

/** Traffic shows the requests to a service, and the connections from and to it. */
export function Traffic({ service }: { service: Service }) {
  const { id, name } = service
  useActivity()
  const to = `service/${id}`
  const report = usePolled<Report>(`mesh/requests?service=${id}`, 5)
  const requests = (report.value?.Requests ?? [])
    .filter(r => r.Service === name)
    .map((r): Edge => ({ from: r.Caller ?? [r.Host, r.Path].join(""), to, requests: r }))
  const connections = edges.value.filter(e => e.port && (e.to === to || e.from === to))
  return (
    <>
      <Section title="Requests in the last minute">
        <Warnings texts={report.value?.Missing?.slice(0, 3).map(m => `No figures from ${m.Node}: ${m.Reason}`)} />
        {!report.value && <Pending of={report} what="requests" />}
        {report.value && requests.length === 0 && (
          <p class="quiet-text">No proxy has seen a request to this service.</p>
        )}
        {requests.length > 0 && (
          <Table cards label="Requests" rows={requests} columns={[from, ...figures]} keyOf={e => e.from} />
        )}
      </Section>
      <Section title="Connections">
        {connections.length > 0 && (
          <Table cards label="Connections" rows={connections} columns={traffic} keyOf={e => e.from + e.to + e.port} />
        )}
        <Unmeasured service={service} />
      </Section>
      <RefusalTable of="" at={to} />
    </>
  )
}
