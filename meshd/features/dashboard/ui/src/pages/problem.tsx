import { useState } from "preact/hooks"
import { SilenceButton } from "../actions/silence"
import { covers, hasRole } from "../data/api"
import { count } from "../data/format"
import { findings, isStale, levelOf } from "../data/health"
import type { Finding } from "../data/types"
import { Mark } from "../parts/health"
import { Prose } from "../parts/text"
import { Ago } from "../parts/time"
import { linkTo } from "../route"
import { LastLines } from "./lastlines"

/** listed is the number of problems, and of the effects of each, that are shown at first. */
const listed = 5

/** ProblemCard tells what is wrong, and what to do. here is the key of the page's object, and lines limits the log lines. */
function ProblemCard({ problem: p, here, lines }: { problem: Finding; here: string; lines: number }) {
  const effects = (p.effects ?? []).filter(e => !here || here === p.about || here === e.about)
  return (
    <article class="problem">
      <Mark level={levelOf(p)} size={18} />
      <div>
        <Ago time={p.since} suffix="" />
        {here !== p.about && (
          <h2>{p.about === "cluster" && p.name ? p.name : <a href={linkTo(p.about)}>{p.name ?? "The cluster"}</a>}</h2>
        )}
        <p>{p.says}</p>
        {effects.slice(0, listed).map(e => (
          <p key={e.says}>{[here, "cluster"].includes(e.about) ? e.says : <a href={linkTo(e.about)}>{e.says}</a>}</p>
        ))}
        {effects.length > listed && <p>It has {count(effects.length - listed, "further effect")}.</p>}
        {p.output && (
          <div class="listing">
            <div>{p.output}</div>
          </div>
        )}
        {p.logs && p.task && lines > 0 && <LastLines task={p.task} count={lines} />}
        {p.advice && (
          <p class="advice">
            <Prose text={p.advice} />
          </p>
        )}
        {p.silenced && <p class="advice">Silenced until {new Date(p.silenced).toLocaleString()}.</p>}
        {hasRole("operator") && covers(p.stack) && p.level !== "note" && !isStale.value && (
          <SilenceButton id={p.id} silenced={!!p.silenced} />
        )}
      </div>
    </article>
  )
}

export function ProblemList({ problems, here = "" }: { problems: Finding[]; here?: string }) {
  const [all, setAll] = useState(false)
  const shown = all ? problems : problems.slice(0, listed)
  if (problems.length === 0) return null
  return (
    <section class="problems" aria-label="Problems">
      {shown.map((p, i) => (
        // Each log takes one of the few connections that a browser opens.
        <ProblemCard key={p.id} problem={p} here={here} lines={i >= listed ? 0 : here ? 15 : 5} />
      ))}
      {shown.length < problems.length && (
        <button type="button" class="quiet" onClick={() => setAll(true)}>
          Show {problems.length - shown.length} more
        </button>
      )}
    </section>
  )
}

/** Problems shows all problems that affect the object with a key, or a stack. */
export function Problems({ of = "", stack = "" }: { of?: string; stack?: string }) {
  const affects = (p: Finding) => [p, ...(p.effects ?? [])].some(e => e.about === of || e.stack === stack)
  return <ProblemList problems={findings.value.filter(p => p.reason === "no_leader" || affects(p))} here={of} />
}
