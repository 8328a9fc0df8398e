import { ChevronRight } from "lucide"
import { useState } from "preact/hooks"
import { byName, count, memory, processor } from "../../data/format"
import { worse } from "../../data/health"
import { type Slot, slotsOf, stateOf, useTasks } from "../../data/tasks"
import type { Service } from "../../data/types"
import { currentUsage, type Usage, type UsageReport } from "../../data/usage"
import { Status } from "../../parts/health"
import { Icon } from "../../parts/icon"
import { Loading } from "../../parts/states"
import { Ago } from "../../parts/time"
import { TaskCharts, UsageCharts, UsageNote, useHistory } from "../usage"
import { EarlierTasks, nodeName, TaskDetails } from "./task"
import { Timeline, useRange } from "./timeline"

const shownAtOnce = 50

/** Tasks shows what a service uses, and its tasks. */
export function Tasks({ service }: { service: Service }) {
  const usage = useHistory({ service: service.id })
  return (
    <>
      <UsageNote usage={usage} />
      {!usage.error && <UsageCharts report={usage.value} id={service.id} />}
      <Slots service={service} report={usage.value} />
    </>
  )
}

/** Slots shows the slots of a service: what runs there now, and what ran there before. */
function Slots({ service, report }: { service: Service; report: UsageReport | undefined }) {
  const current = currentUsage(report)
  const tasks = useTasks("service", service.id)
  const [shown, setShown] = useState(shownAtOnce)
  const range = useRange(tasks)
  if (!tasks) return <Loading what="tasks" />
  const slots = slotsOf(tasks.values()).sort(
    (a, b) => worse(stateOf(a.tasks[0]).level, stateOf(b.tasks[0]).level) || byName(a.name, b.name),
  )
  if (slots.length === 0) return <p class="quiet-text">This service has no tasks.</p>
  return (
    <>
      <div class="slot-head" aria-hidden="true">
        <span>Task</span>
        <span>Status</span>
        <span>Node</span>
        <span class="number">CPU</span>
        <span class="number">Memory</span>
        <span class="time-line">{range.title}</span>
        <span>Since</span>
      </div>
      <ul class="slots">
        {slots.slice(0, shown).map(s => (
          <SlotRow
            key={s.tasks[s.tasks.length - 1]?.id}
            slot={s}
            start={range.start}
            usage={current.get(s.tasks[0].id)}
            report={report}
          />
        ))}
      </ul>
      {slots.length > shown && (
        <button type="button" class="quiet more" onClick={() => setShown(n => n + shownAtOnce)}>
          Show more of {count(slots.length, "task")}
        </button>
      )}
    </>
  )
}

interface SlotProps {
  slot: Slot
  start: number
  /** usage is the part of the report about the newest task. */
  usage: Usage | undefined
  report: UsageReport | undefined
}

function SlotRow({ slot, start, usage, report }: SlotProps) {
  const [newest, ...earlier] = slot.tasks
  const [open, setOpen] = useState(false)
  return (
    <li>
      <button type="button" class="slot" aria-expanded={open} onClick={() => setOpen(!open)}>
        <span class="name">
          <Icon of={ChevronRight} size={14} />
          {slot.name}
        </span>
        <Status {...stateOf(newest)} />
        <span class="node">{nodeName(newest)}</span>
        <span class="number">{processor(usage?.CPU)}</span>
        <span class="number">{memory(usage?.Memory)}</span>
        <Timeline tasks={slot.tasks} start={start} />
        <Ago time={newest.since} suffix="" />
        {newest.error && <span class="reason">{newest.error}</span>}
      </button>
      {open && (
        <div class="slot-details">
          <TaskDetails key={newest.id} task={newest} />
          {usage?.History ? (
            <UsageCharts report={report} id={newest.id} />
          ) : (
            usage && <TaskCharts service={newest.service ?? ""} task={newest.id} />
          )}
          {earlier.length > 0 && <EarlierTasks tasks={earlier} />}
        </div>
      )}
    </li>
  )
}
