import type { ComponentChildren } from "preact"
import { MapPage } from "../map/page"
import { NetworkPage, Networks } from "./networks"
import { NodePage } from "./node"
import { Nodes } from "./nodes"
import { Overview } from "./overview"
import { Configs, Secrets } from "./payloads"
import { Routes } from "./routes"
import { ServicePage } from "./service/page"
import { Services } from "./services"
import { StackPage, Stacks } from "./stacks"
import { VolumePage } from "./volume"
import { Volumes } from "./volumes"

const pages: Record<string, (id: string) => ComponentChildren> = {
  map: () => <MapPage />,
  services: id => (id ? <ServicePage key={id} id={id} /> : <Services />),
  nodes: id => (id ? <NodePage key={id} id={id} /> : <Nodes />),
  stacks: id => (id ? <StackPage key={id} name={id} /> : <Stacks />),
  networks: id => (id ? <NetworkPage id={id} /> : <Networks />),
  routes: () => <Routes />,
  volumes: id => (id ? <VolumePage key={id} name={id} /> : <Volumes />),
  secrets: () => <Secrets />,
  configs: () => <Configs />,
}

/** CurrentPage is the page that the URL names. */
export const CurrentPage = ({ page, id }: { page: string; id: string }) => pages[page]?.(id) ?? <Overview />
