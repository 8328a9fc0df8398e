import { live, splitKey } from "../data/state"
import type { Problem } from "../data/types"
import { Mark } from "../parts/health"
import { Prose } from "../parts/text"
import { Ago } from "../parts/time"
import { linkTo } from "../route"
import { LastLines } from "./lastlines"

/** nameOf returns the name of an object that can have problems, or its ID if it is gone. */
function nameOf(key: string): string {
  const [kind, id] = splitKey(key)
  const known = (["service", "node", "network", "address", "secret", "config"] as const).find(k => k === kind)
  return known ? (live[known].value.get(id)?.name ?? id) : "The cluster"
}

/** ProblemCard tells what is wrong with an object, and what to do. lines limits the log lines of a crashed task. */
export const ProblemCard = ({ problem, named, lines }: { problem: Problem; named?: boolean; lines: number }) => (
  <article class="problem">
    <Mark level={problem.level} size={18} />
    <div>
      <Ago time={problem.since} suffix="" />
      {named && (
        <h2>
          <a href={linkTo(problem.about)}>{nameOf(problem.about)}</a>
        </h2>
      )}
      <p>
        <Prose text={problem.says} />
      </p>
      {problem.logs && problem.task && lines > 0 && <LastLines task={problem.task} count={lines} />}
      {problem.advice && (
        <p class="advice">
          <Prose text={problem.advice} />
        </p>
      )}
      {problem.also?.map(text => (
        <p key={text}>{text}</p>
      ))}
    </div>
  </article>
)

/** Problems shows what is wrong with the object of a page. */
export const Problems = ({ of }: { of: Problem }) => (
  <section class="problems" aria-label="Problem">
    <ProblemCard problem={of} lines={15} />
  </section>
)
