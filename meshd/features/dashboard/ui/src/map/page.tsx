import { edges, refusals, useActivity } from "../data/activity"
import { count } from "../data/format"
import { healthOf } from "../data/health"
import { networkName, networks, services, stacks } from "../data/stacks"
import { NoServices } from "../pages/noservices"
import { Page } from "../parts/page"
import { link, route } from "../route"
import { Drawing } from "./drawing"
import { type Graph, graphOf } from "./graph"
import { Inspector } from "./inspector"
import { RefusalTable, RequestTable, TrafficTable, Unmeasured } from "./table"

/** MapPage shows who talks to whom. Its URL has the group that is shown (of), the chosen box (at) and the view (as). */
export function MapPage() {
  useActivity()
  const { params } = route.value
  const [of, at, as] = ["of", "at", "as"].map(name => params.get(name) ?? "") as [string, string, string]
  if (services.value.length === 0) {
    return (
      <Page title="Map">
        <NoServices />
      </Page>
    )
  }
  const levelOf = (s: (typeof services.value)[number]) => healthOf(s).level
  const graph = graphOf(
    { services: services.value, edges: edges.value, refusals: refusals.value, levelOf, networkName },
    of,
  )
  return (
    <Page
      title="Map"
      facts="Each line begins with a dot at the caller. Numbers are requests (req) or new connections (conn) per second. Times are 95th percentiles."
    >
      <div class="filters">
        <nav aria-label="View">
          <a href={link(["map"], { of })} aria-current={as === "" ? "true" : undefined}>
            Map
          </a>
          <a href={link(["map"], { of, as: "table" })} aria-current={as === "table" ? "true" : undefined}>
            Table
          </a>
        </nav>
        <GroupChoice of={of} as={as} />
      </div>
      {as === "table" ? (
        <TrafficTable of={of} />
      ) : (
        <div class={`map ${at ? "inspected" : ""}`}>
          <Drawing graph={graph} of={of} at={at} />
          {at && <Inspector id={at} of={of} />}
        </div>
      )}
      <Unmeasured />
      <NotDrawn graph={graph} of={of} />
      <RefusalTable of={of} at={at} />
      <RequestTable of={of} at={at} />
    </Page>
  )
}

function NotDrawn({ graph, of }: { graph: Graph; of: string }) {
  if (graph.left + graph.linesLeft === 0) return null
  return (
    <p class="quiet-text">
      {graph.left > 0 && `The map leaves out ${count(graph.left, "service")}. `}
      {graph.linesLeft > 0 && `It has no room for ${count(graph.linesLeft, "line")}. `}
      <a href={link(["map"], { of, as: "table" })}>Show all as a table</a>
    </p>
  )
}

function GroupChoice({ of, as }: { of: string; as: string }) {
  const choose = (event: { currentTarget: HTMLSelectElement }) => {
    location.hash = link(["map"], { of: event.currentTarget.value, as })
  }
  return (
    <select aria-label="Part of the cluster" value={of} onChange={choose}>
      <option value="">Whole cluster</option>
      {stacks.value.length > 0 && (
        <optgroup label="Stacks">
          {stacks.value.map(s => (
            <option key={s.name} value={`stack/${s.name}`}>
              {s.name}
            </option>
          ))}
        </optgroup>
      )}
      <optgroup label="Networks">
        {networks.value
          .filter(n => !n.ingress)
          .map(n => (
            <option key={n.id} value={`network/${n.id}`}>
              {n.name}
            </option>
          ))}
      </optgroup>
    </select>
  )
}
