import { useState } from "preact/hooks"
import { post } from "../data/api"
import { DialogButton } from "../parts/dialog"
import { Confirm } from "./confirm"

/** SilenceButton silences a problem, or ends its silence. */
export const SilenceButton = ({ id, silenced }: { id: string; silenced: boolean }) => (
  <DialogButton opens={silenced ? <Unsilence id={id} /> : <Silence id={id} />}>
    {silenced ? "End silence" : "Silence"}
  </DialogButton>
)

function Silence({ id }: { id: string }) {
  const [hours, setHours] = useState("2")
  return (
    <Confirm
      title="Silence the problem"
      effects={<p>It stays in the list, but causes no messages or alerts, even if it closes and returns.</p>}
      command={`meshctl problem silence ${id} --for ${hours}h`}
      confirm="Silence"
      run={() => post(`mesh/problems/${id}/silence`, { For: `${hours}h` })}
      done="The problem is silenced."
    >
      <label>
        Hours
        <input type="number" min="1" required value={hours} onInput={e => setHours(e.currentTarget.value)} />
      </label>
    </Confirm>
  )
}

const Unsilence = ({ id }: { id: string }) => (
  <Confirm
    title="End the silence"
    effects={<p>The problem causes messages and alerts again.</p>}
    command={`meshctl problem unsilence ${id}`}
    confirm="End silence"
    run={() => post(`mesh/problems/${id}/unsilence`)}
    done="The silence has ended."
  />
)
