import { ServiceActions } from "../../actions/service"
import { hasRole } from "../../data/api"
import { imageName } from "../../data/format"
import { healthOf, isJob } from "../../data/health"
import { live } from "../../data/state"
import type { Service } from "../../data/types"
import { ServiceLogs } from "../../logs/view"
import { Status } from "../../parts/health"
import { Page } from "../../parts/page"
import { Tabs } from "../../parts/tabs"
import { link } from "../../route"
import { Gone } from "../gone"
import { Problems } from "../problem"
import { portsOf, tasksOf } from "../services"
import { History } from "./history"
import { Reach } from "./reach"
import { Settings } from "./settings"
import { Tasks } from "./tasks"
import { Traffic } from "./traffic"

export function ServicePage({ id }: { id: string }) {
  const service = live.service.value.get(id)
  if (!service) return <Gone kind="service" />
  return (
    <Page
      title={service.name}
      above={
        service.stack ? (
          <a href={link(["stacks", service.stack])}>Stack {service.stack}</a>
        ) : (
          <a href={link(["services"])}>Services</a>
        )
      }
      facts={<ServiceFacts service={service} />}
      actions={hasRole("operator") && <ServiceActions service={service} />}
    >
      <Problems of={`service/${id}`} />
      <UpdateProgress service={service} />
      <Tabs
        label={`Parts of ${service.name}`}
        tabs={[
          { id: "", title: "Tasks", show: () => <Tasks service={service} /> },
          { id: "traffic", title: "Traffic", show: () => <Traffic service={service} /> },
          { id: "logs", title: "Logs", show: () => <ServiceLogs service={service} /> },
          { id: "settings", title: "Settings", show: () => <Settings service={service} /> },
          { id: "network", title: "Network", show: () => <Reach service={service} /> },
          { id: "history", title: "History", show: () => <History id={id} /> },
        ]}
      />
    </Page>
  )
}

function ServiceFacts({ service }: { service: Service }) {
  const ports = portsOf(service)
  return (
    <>
      <Status {...healthOf(service)} /> · {tasksOf(service)}
      {!isJob(service) && (service.wanted === 1 ? " task" : " tasks")} ·{" "}
      <span title={service.image}>{imageName(service.image)}</span>
      {ports && ` · published at ${ports}`}
      {service.schedule && ` · runs on the schedule ${service.schedule}`}
    </>
  )
}

const updateTitles: Record<string, string> = {
  updating: "Update in progress",
  rollback_started: "Returning to the previous version",
  paused: "The update has stopped",
  rollback_paused: "The rollback has stopped",
}

/** UpdateProgress shows an update that runs or got stuck. */
function UpdateProgress({ service }: { service: Service }) {
  const { state = "", message, updated = 0, total = 0 } = service.update ?? {}
  const title = updateTitles[state]
  if (!title) return null
  return (
    <section class="update" aria-label={title}>
      <p>
        <strong>{title}</strong>
        <span>
          {updated} of {total} tasks
        </span>
      </p>
      <progress value={updated} max={total || 1} aria-label={title} />
      {message && !message.startsWith("update in progress") && <p class="quiet-text">{message}</p>}
    </section>
  )
}
