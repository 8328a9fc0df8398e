import { ApiError } from "../data/api"
import { byName } from "../data/format"
import { findings, worse } from "../data/health"
import { certificateHealth, type ProxyStatus, problemsOf, type Route, routeHealth } from "../data/routes"
import { Command } from "../parts/copy"
import { Status } from "../parts/health"
import { usePolled } from "../parts/load"
import { Page, Section } from "../parts/page"
import { Empty, Failed, Loading } from "../parts/states"
import { type Column, Table } from "../parts/table"
import { link } from "../route"
import { Filters, useFilter } from "./filters"
import { ProblemList } from "./problem"

const expiry = (r: Route) => r.Validity?.NotAfter ?? ""

function Target({ route: r }: { route: Route }) {
  if (r.Redirect) return <span title={r.Redirect}>redirect to {r.Redirect}</span>
  return (
    <>
      <a href={link(["services", r.Service])}>{r.ServiceName}</a>
      {r.Weight ? `, weight ${r.Weight}` : ""}
    </>
  )
}

const Rules = ({ route: { Steps = [] } }: { route: Route }) => (
  <span title={Steps.map(s => `${s.Name}: ${s.Text}`).join("\n")}>
    {[...new Set(Steps.map(s => s.Name))].join(", ")}
  </span>
)

const columns: Column<Route & { name: string }>[] = [
  {
    head: "Host name and path",
    cell: r => <span title={r.name}>{r.name}</span>,
    sort: (a, b) => byName(a.name, b.name),
  },
  { head: "Routes to", cell: r => <Target route={r} />, sort: (a, b) => byName(a.ServiceName, b.ServiceName) },
  {
    head: "Tasks",
    cell: r => <Status {...routeHealth(r)} />,
    sort: (a, b) => worse(routeHealth(a).level, routeHealth(b).level),
  },
  { head: "Certificate", cell: r => <Status {...certificateHealth(r)} /> },
  {
    head: "Expires",
    cell: r => (
      <time dateTime={expiry(r)} title={expiry(r)}>
        {expiry(r).slice(0, 10)}
      </time>
    ),
    sort: (a, b) => byName(expiry(a), expiry(b)),
  },
  { head: "Rules", cell: r => <Rules route={r} />, kind: "extra" },
]

/** Routes shows the host names that the HTTP proxy serves, and their certificates. */
export function Routes() {
  const { value, error, reload } = usePolled<ProxyStatus>("mesh/http", 5)
  const status = error instanceof ApiError && error.status === 404 ? {} : value // the proxy runs only if there are routes
  return (
    <Page title="Routes" facts="Host names and their certificates, as the HTTP proxy of this manager sees them.">
      <ProblemList
        problems={findings.value.filter(p => ["https", "proxy", "requests", "routes"].includes(p.check ?? ""))}
      />
      {status ? (
        <RouteList status={status} />
      ) : error ? (
        <Failed error={error} retry={reload} />
      ) : (
        <Loading what="routes" />
      )}
    </Page>
  )
}

export function RouteList({ status }: { status: ProxyStatus }) {
  const all = (status.Routes ?? []).map(r => ({ ...r, name: r.Host + r.Path }))
  const { rows, ...chosen } = useFilter(all, {})
  const remarks = problemsOf(status)
  return (
    <>
      {all.length === 0 ? (
        <Empty title="This manager serves no routes">
          <p>A label gives a service a host name and a certificate:</p>
          <Command text="docker service update --label-add mesh.http.host=shop.example.com web" />
        </Empty>
      ) : (
        <>
          <Filters {...chosen} />
          <Table cards label="Routes" rows={rows} columns={columns} keyOf={r => `${r.name} ${r.Service} ${r.Name}`} />
        </>
      )}
      {remarks.length > 0 && (
        <Section title="What the proxy reports">
          {remarks.map(text => (
            <p key={text}>{text}</p>
          ))}
        </Section>
      )}
    </>
  )
}
