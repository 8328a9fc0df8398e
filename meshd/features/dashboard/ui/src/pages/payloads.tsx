import { get, hasRole } from "../data/api"
import { byName, fromBase64 } from "../data/format"
import { configs, secrets, servicesUsing } from "../data/stacks"
import type { Payload } from "../data/types"
import { Dialog, openDialog } from "../parts/dialog"
import { useLoaded } from "../parts/load"
import { Page } from "../parts/page"
import { Empty, Pending } from "../parts/states"
import { type Column, Table } from "../parts/table"
import { Ago } from "../parts/time"
import { link } from "../route"
import { Filters, useFilter } from "./filters"

type Kind = "secrets" | "configs"

const columnsOf = (kind: Kind): Column<Payload>[] => [
  {
    head: "Name",
    cell: p => (kind === "configs" && hasRole("admin") ? <ConfigButton config={p} /> : p.name),
    sort: (a, b) => byName(a.name, b.name),
  },
  { head: "Used by", cell: p => <Users kind={kind} id={p.id} /> },
  { head: "Created", cell: p => <Ago time={p.created} />, kind: "extra", sort: (a, b) => byName(a.created, b.created) },
  {
    head: "Updated",
    cell: p => (p.updated ? <Ago time={p.updated} /> : "never"),
    sort: (a, b) => byName(a.updated ?? "", b.updated ?? ""),
  },
]

const ConfigButton = ({ config }: { config: Payload }) => (
  <button type="button" class="link" onClick={() => openDialog(<ConfigContent config={config} />)}>
    {config.name}
  </button>
)

async function readConfig(id: string, signal: AbortSignal): Promise<string> {
  const { Spec } = await get<{ Spec: { Data?: string } }>(`configs/${id}`, signal)
  return new TextDecoder().decode(fromBase64(Spec.Data ?? ""))
}

function ConfigContent({ config }: { config: Payload }) {
  const found = useLoaded(signal => readConfig(config.id, signal), [config.id])
  return (
    <Dialog title={config.name} wide>
      {found.value === undefined ? <Pending of={found} what="the config" /> : <pre class="listing">{found.value}</pre>}
    </Dialog>
  )
}

function Users({ kind, id }: { kind: Kind; id: string }) {
  const users = servicesUsing(kind, id)
  if (users.length === 0) return <span class="quiet-text">no service</span>
  return users.map((s, i) => (
    <span key={s.id}>
      {i > 0 && ", "}
      <a href={link(["services", s.id])}>{s.name}</a>
    </span>
  ))
}

const columns = { secrets: columnsOf("secrets"), configs: columnsOf("configs") }

export const PayloadTable = ({ kind, rows }: { kind: Kind; rows: readonly Payload[] }) => (
  <Table cards label={kind} rows={rows} columns={columns[kind]} keyOf={p => p.id} />
)

function PayloadPage({ kind, title, all, hint }: { kind: Kind; title: string; all: Payload[]; hint: string }) {
  const { rows, ...chosen } = useFilter(all, {})
  return (
    <Page title={title} facts={hint}>
      {all.length === 0 ? (
        <Empty title={`No ${kind} yet`} />
      ) : (
        <>
          <Filters {...chosen} />
          <PayloadTable kind={kind} rows={rows} />
        </>
      )}
    </Page>
  )
}

export const Secrets = () => (
  <PayloadPage
    kind="secrets"
    title="Secrets"
    all={secrets.value}
    hint="Passwords and keys that tasks get as files. Their values cannot be read."
  />
)

export const Configs = () => (
  <PayloadPage kind="configs" title="Configs" all={configs.value} hint="Files that tasks get. Admins can read them." />
)
