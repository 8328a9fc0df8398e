// The objects that meshd sends to the dashboard. The Go package meshd/features/dashboard defines them.
// Times are in RFC 3339, sizes in bytes. Fields without a value are missing.

/** Level says how urgent the state of an object is, the best first. */
export type Level = "ok" | "idle" | "busy" | "unknown" | "warning" | "error"

/** Health is the state of an object, as the manager has decided it. */
export interface Health {
  level: Level
  /** says is a word or two for the user. */
  says: string
}

export interface Cluster {
  id: string
  name?: string
  version: string
  managers: number
  managersReachable: number
  leader?: string
  /** staleSince is when the manager lost its leader. All objects are as of that time. */
  staleSince?: string
  autolock?: boolean
  created: string
}

/** Address is a floating address. Its name is the address itself. */
export interface Address {
  name: string
  state: string
  /** node is the ID of the holder, and standby has host names. */
  node?: string
  standby?: string[]
  since?: string
  reason?: string
}

export interface Node {
  id: string
  name: string
  health: Health
  role: "manager" | "worker"
  leader?: boolean
  reachability?: string
  state: "ready" | "down" | "disconnected" | "unknown"
  message?: string
  availability: "active" | "pause" | "drain"
  addr: string
  engine: string
  version?: string
  os: string
  arch: string
  /** cpus is the number of cores. */
  cpus: number
  memory: number
  reservedCpus?: number
  reservedMemory?: number
  /** tasks is the number of running tasks. */
  tasks?: number
  labels?: Record<string, string>
}

export interface Port {
  published?: number
  target: number
  protocol: string
  mode?: string
  /** on has the addresses, ranges and interfaces to which the port is restricted. */
  on?: string[]
}

export interface Update {
  state: string
  message?: string
  started?: string
  completed?: string
  /** updated is the number of tasks of the new version. */
  updated?: number
  total?: number
}

export interface Service {
  id: string
  name: string
  stack?: string
  health: Health
  image: string
  mode: "replicated" | "global" | "replicated-job" | "global-job"
  schedule?: string
  /** once is set if it runs to completion, like a migration. */
  once?: boolean
  sleeping?: boolean
  /** unbalanced is set if its name leads straight to its tasks. Those connections are not measured. */
  unbalanced?: boolean
  /** The ID of the task that gets all connections, or "" while there is none. Most services share them. */
  primary?: string
  wanted?: number
  running?: number
  completed?: number
  ports?: Port[]
  hosts?: string[]
  networks?: string[]
  secrets?: string[]
  configs?: string[]
  update?: Update
  updatedAt: string
  version: number
}

export interface Network {
  id: string
  name: string
  driver: string
  stack?: string
  subnets?: string[]
  encrypted?: boolean
  attachable?: boolean
  internal?: boolean
  ingress?: boolean
  tasks?: number
}

/** Payload is a secret or a config. Its value is never sent. */
export interface Payload {
  id: string
  name: string
  stack?: string
  created: string
  /** updated is missing while it has its first data. */
  updated?: string
}

/** Problem is the worst that affects an object. */
export interface Problem {
  /** about is the key of the object, such as "service/abc". */
  about: string
  stack?: string
  level: "error" | "warning"
  says: string
}

/** Finding is an entry of the list of problems. It tells what is wrong now, and what to do next. */
export interface Finding extends Omit<Problem, "level"> {
  id: string
  name?: string
  level: Problem["level"] | "note"
  check?: string
  reason?: string
  advice?: string
  task?: string
  /** logs is set if the container of the task has exited, so that its last lines may say why. */
  logs?: boolean
  output?: string
  effects?: Problem[]
  /** silenced is the time at which its silence ends. */
  silenced?: string
  since?: string
}

export interface Task {
  id: string
  name: string
  service?: string
  slot?: number
  node?: string
  health: Health
  state: string
  desired: string
  message?: string
  error?: string
  exitCode?: number
  since: string
  created: string
  image?: string
  container?: string
  addresses?: string[]
  version?: number
}

/** Objects maps each kind to its type. The key of an object is its kind, a slash and its ID. */
export interface Objects {
  cluster: Cluster
  node: Node
  service: Service
  network: Network
  address: Address
  secret: Payload
  config: Payload
  problem: Problem
  finding: Finding
  task: Task
  stack: Health
  headline: Health
}

export type Kind = keyof Objects

export interface Load {
  /** cpu is the used share of all cores, from 0 to 1. */
  cpu?: number
  load1?: number
  memoryUsed?: number
  memoryTotal?: number
  diskFree?: number
  diskTotal?: number
  error?: string
}

/** Edge is the traffic from one part of the cluster, or from outside, to a service. Without a port, it counts requests. */
export interface Edge {
  from: string
  to: string
  port?: number
  /** open is the number of connections now. */
  open?: number
  /** rate is the number of new connections a second. */
  rate?: number
  /** failures is the number of failed connections a second. */
  failures?: number
  /** requests describes the last minute. Errors and Canceled are shares, and the percentiles are in seconds. */
  requests?: Record<"Rate" | "Errors" | "Canceled" | "P50" | "P95" | "P99", number>
}

/** Refusal counts connections that network policy has refused lately. */
export interface Refusal {
  /** from and to are keys as in an Edge. */
  from: string
  to: string
  /** source and destination are the names of the ends. */
  source: string
  destination: string
  port: string
  reason: string
  count: number
}

export interface Activity {
  nodes: Record<string, Load>
  edges: Edge[]
  refusals?: Refusal[]
}
