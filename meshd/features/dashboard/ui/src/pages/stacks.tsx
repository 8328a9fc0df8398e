import { RollBackStack } from "../actions/stack"
import { hasRole } from "../data/api"
import { byName } from "../data/format"
import { healthOf, worse } from "../data/health"
import { type Stack, stacks } from "../data/stacks"
import { live } from "../data/state"
import { StackLogs } from "../logs/view"
import { DialogButton } from "../parts/dialog"
import { Status } from "../parts/health"
import { Page, Section } from "../parts/page"
import { Empty } from "../parts/states"
import { type Column, Table } from "../parts/table"
import { Tabs } from "../parts/tabs"
import { link } from "../route"
import { Filters, useFilter } from "./filters"
import { Gone } from "./gone"
import { NetworkTable } from "./networks"
import { PayloadTable } from "./payloads"
import { Problems } from "./problem"
import { ServiceTable } from "./services"
import { Deploys } from "./stack/deploys"
import { StackPolicy } from "./stack/policy"
import { StackVolumes } from "./volumes"

const stateOf = (s: Stack) => healthOf({ health: live.stack.value.get(s.name) ?? { level: "idle", says: "empty" } })

const columns: Column<Stack>[] = [
  { head: "Name", cell: s => <a href={link(["stacks", s.name])}>{s.name}</a>, sort: (a, b) => byName(a.name, b.name) },
  {
    head: "Status",
    cell: s => <Status {...stateOf(s)} />,
    sort: (a, b) => worse(stateOf(a).level, stateOf(b).level),
  },
  {
    head: "Services",
    cell: s => s.services.length,
    kind: "number extra",
    sort: (a, b) => a.services.length - b.services.length,
  },
  { head: "Networks", cell: s => s.networks.length, kind: "number extra" },
  { head: "Secrets and configs", cell: s => s.secrets.length + s.configs.length, kind: "number extra" },
]

export function Stacks() {
  const { rows, ...chosen } = useFilter(stacks.value, {})
  return (
    <Page title="Stacks">
      {stacks.value.length === 0 ? (
        <Empty title="No stacks yet">
          <p>
            A stack is what <code>docker stack deploy</code> creates from one Compose file.
          </p>
        </Empty>
      ) : (
        <>
          <Filters {...chosen} />
          <Table label="Stacks" rows={rows} columns={columns} keyOf={s => s.name} />
        </>
      )}
    </Page>
  )
}

export function StackPage({ name }: { name: string }) {
  const stack = stacks.value.find(s => s.name === name)
  if (!stack) return <Gone kind="stack" />
  return (
    <Page
      title={name}
      above={<a href={link(["stacks"])}>Stacks</a>}
      facts={<Status {...stateOf(stack)} />}
      actions={hasRole("operator") && <DialogButton opens={<RollBackStack stack={name} />}>Roll back</DialogButton>}
    >
      <Problems stack={name} />
      <Tabs
        label={`Parts of ${name}`}
        tabs={[
          { id: "", title: "Services", show: () => <Parts {...stack} /> },
          { id: "deploys", title: "Deploys", show: () => <Deploys stack={name} /> },
          { id: "logs", title: "Logs", show: () => <StackLogs stack={stack} /> },
          { id: "volumes", title: "Volumes", show: () => <StackVolumes stack={stack} /> },
          { id: "policy", title: "Policy", show: () => <StackPolicy stack={stack} /> },
        ]}
      />
    </Page>
  )
}

function Parts({ services, networks, secrets, configs }: Stack) {
  return (
    <>
      {services.length > 0 && (
        <Section title="Services">
          <ServiceTable rows={services} />
        </Section>
      )}
      {networks.length > 0 && (
        <Section title="Networks">
          <NetworkTable rows={networks} />
        </Section>
      )}
      {secrets.length > 0 && (
        <Section title="Secrets">
          <PayloadTable kind="secrets" rows={secrets} />
        </Section>
      )}
      {configs.length > 0 && (
        <Section title="Configs">
          <PayloadTable kind="configs" rows={configs} />
        </Section>
      )}
    </>
  )
}
