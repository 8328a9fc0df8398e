import { byName, number } from "../data/format"
import { networks, servicesUsing } from "../data/stacks"
import { live } from "../data/state"
import type { Network } from "../data/types"
import { Facts } from "../parts/facts"
import { Page, Section } from "../parts/page"
import { type Column, Table } from "../parts/table"
import { link } from "../route"
import { Addresses } from "./addresses"
import { Filters, useFilter } from "./filters"
import { Gone } from "./gone"
import { Problems } from "./problem"
import { ServiceTable } from "./services"

/** traits returns what is special about a network. */
const traits = (n: Network) =>
  [n.ingress && "ingress network", n.encrypted && "encrypted", n.internal && "internal", n.attachable && "attachable"]
    .filter(Boolean)
    .join(", ")

const columns: Column<Network>[] = [
  {
    head: "Name",
    cell: n => <a href={link(["networks", n.id])}>{n.name}</a>,
    sort: (a, b) => byName(a.name, b.name),
  },
  { head: "Subnets", cell: n => n.subnets?.join(", ") },
  { head: "Tasks", cell: n => number(n.tasks ?? 0), kind: "number", sort: (a, b) => (a.tasks ?? 0) - (b.tasks ?? 0) },
  { head: "Options", cell: traits, kind: "extra", sort: (a, b) => byName(traits(a), traits(b)) },
]

export const NetworkTable = ({ rows }: { rows: readonly Network[] }) => (
  <Table label="Networks" rows={rows} columns={columns} keyOf={n => n.id} />
)

export function Networks() {
  const { rows, ...chosen } = useFilter(networks.value, {})
  return (
    <Page title="Networks">
      <Filters {...chosen} />
      <div class="section">
        <NetworkTable rows={rows} />
      </div>
      <Addresses />
    </Page>
  )
}

export function NetworkPage({ id }: { id: string }) {
  const network = live.network.value.get(id)
  if (!network) return <Gone kind="network" />
  const services = servicesUsing("networks", id)
  return (
    <Page title={network.name} above={<a href={link(["networks"])}>Networks</a>}>
      <Problems of={`network/${id}`} />
      <Facts
        facts={{
          Subnets: network.subnets?.join(", "),
          Driver: network.driver,
          Options: traits(network),
          Stack: network.stack && <a href={link(["stacks", network.stack])}>{network.stack}</a>,
          "Tasks and containers": number(network.tasks ?? 0),
          ID: <code>{network.id}</code>,
        }}
      />
      <Section title="Services on this network">
        {services.length > 0 ? (
          <ServiceTable rows={services} />
        ) : (
          <p class="quiet-text">No service uses this network.</p>
        )}
      </Section>
    </Page>
  )
}
