import { Image, RefreshCw, Scaling, Undo2 } from "lucide"
import { useState } from "preact/hooks"
import { get, mayDeploy } from "../data/api"
import { count, imageName } from "../data/format"
import { isJob, isUpdating } from "../data/health"
import type { Service } from "../data/types"
import { openDialog } from "../parts/dialog"
import { Icon } from "../parts/icon"
import { update, useService } from "./change"
import { docker } from "./command"
import { Confirm } from "./confirm"
import { RollBack } from "./rollback"
import { type Distribution, restarted, withImage, withReplicas } from "./spec"

/** ServiceActions are the buttons of a service's page. */
export function ServiceActions({ service }: { service: Service }) {
  const scales = service.mode === "replicated"
  return (
    <>
      {scales && (
        <button type="button" onClick={() => openDialog(<Scale service={service} />)}>
          <Icon of={Scaling} /> Scale
        </button>
      )}
      <button type="button" onClick={() => openDialog(<Restart service={service} />)}>
        <Icon of={RefreshCw} /> {isJob(service) ? "Run again" : "Restart"}
      </button>
      {mayDeploy(service.stack) && (
        <button type="button" onClick={() => openDialog(<UpdateImage service={service} />)}>
          <Icon of={Image} /> Update image
        </button>
      )}
      <button type="button" onClick={() => openDialog(<RollBack service={service} />)}>
        <Icon of={Undo2} /> {isUpdating(service) ? "Stop update" : "Roll back"}
      </button>
    </>
  )
}

function Scale({ service: { id, name, wanted: shown = 0 } }: { service: Service }) {
  const found = useService(id)
  const wanted = found.value?.Spec.Mode?.Replicated?.Replicas ?? shown
  const [text, setText] = useState(String(shown))
  const replicas = Number(text)
  const valid = /^\d+$/.test(text)
  const difference = replicas - wanted
  return (
    <Confirm
      title={`Scale ${name}`}
      preview={found}
      effects={
        !valid ? (
          <p>Give a whole number, or 0 to stop all tasks.</p>
        ) : difference === 0 ? (
          <p>This is the current number.</p>
        ) : difference > 0 ? (
          <p>{count(difference, "more task")} will start.</p>
        ) : (
          <p>
            {count(-difference, "task")} will stop. {replicas === 0 && "The service will not respond to requests."}
          </p>
        )
      }
      command={docker("service", "scale", `${name}=${valid ? replicas : wanted}`)}
      confirm="Scale"
      disabled={!valid || difference === 0}
      run={() => update(found.value, spec => withReplicas(spec, replicas))}
      done={`${name} is being scaled to ${replicas}.`}
    >
      <label>
        Number of tasks
        <input
          type="number"
          min="0"
          step="1"
          inputMode="numeric"
          value={text}
          onInput={e => setText(e.currentTarget.value)}
        />
      </label>
    </Confirm>
  )
}

function Restart({ service }: { service: Service }) {
  const found = useService(service.id)
  return (
    <Confirm
      preview={found}
      title={isJob(service) ? `Run ${service.name} again` : `Restart ${service.name}`}
      effects={
        isJob(service) ? (
          <p>The job starts anew, with {count(service.wanted ?? 0, "task")}.</p>
        ) : (
          <p>New tasks replace {count(service.running ?? 0, "running task")}, a few at a time, as in an update.</p>
        )
      }
      command={docker("service", "update", "--force", service.name)}
      confirm={isJob(service) ? "Run again" : "Restart"}
      run={() => update(found.value, restarted)}
      done={`${service.name} is being restarted.`}
    />
  )
}

function UpdateImage({ service: { id, name, image } }: { service: Service }) {
  const found = useService(id)
  const current = imageName(found.value?.Spec.TaskTemplate.ContainerSpec?.Image ?? image)
  const [text, setText] = useState(imageName(image))
  const wanted = text.trim()
  const valid = /^[^\s?#]+$/.test(wanted)
  const run = async () => {
    // The nodes find the image by themselves if the registry cannot be asked from here.
    const described = await get<Distribution>(`distribution/${wanted}/json`).catch(() => undefined)
    return update(found.value, spec => withImage(spec, wanted, described))
  }
  return (
    <Confirm
      preview={found}
      title={`Update the image of ${name}`}
      effects={
        <p>
          {wanted === current
            ? "If the registry has a newer image of this name, new tasks replace the old ones, a few at a time."
            : "New tasks with this image replace the old ones, a few at a time."}
        </p>
      }
      command={docker("service", "update", "--image", wanted, name)}
      confirm="Update"
      disabled={!valid}
      run={run}
      done={`${name} is being updated.`}
    >
      <label>
        Image
        <input
          type="text"
          spellcheck={false}
          autocapitalize="off"
          value={text}
          onInput={e => setText(e.currentTarget.value)}
        />
      </label>
    </Confirm>
  )
}
