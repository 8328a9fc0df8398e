import { Image, RefreshCw, Scaling, Undo2 } from "lucide"
import { useState } from "preact/hooks"
import { mayDeploy } from "../data/api"
import { count, imageName } from "../data/format"
import { isJob, isUpdating } from "../data/health"
import type { Service } from "../data/types"
import { openDialog } from "../parts/dialog"
import { Icon } from "../parts/icon"
import { changeImage, changeService } from "./change"
import { docker } from "./command"
import { Confirm } from "./confirm"
import { RollBack } from "./rollback"
import { restarted, withReplicas } from "./spec"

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

function Scale({ service: { id, name, wanted = 0 } }: { service: Service }) {
  const [text, setText] = useState(String(wanted))
  const replicas = Number(text)
  const valid = /^\d+$/.test(text)
  const difference = replicas - wanted
  return (
    <Confirm
      title={`Scale ${name}`}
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
      run={() => changeService(id, spec => withReplicas(spec, replicas))}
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

const Restart = ({ service }: { service: Service }) => (
  <Confirm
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
    run={() => changeService(service.id, restarted)}
    done={`${service.name} is being restarted.`}
  />
)

function UpdateImage({ service: { id, name, image } }: { service: Service }) {
  const current = imageName(image)
  const [text, setText] = useState(current)
  const wanted = text.trim()
  const valid = /^[^\s?#]+$/.test(wanted)
  return (
    <Confirm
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
      run={() => changeImage(id, wanted)}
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
