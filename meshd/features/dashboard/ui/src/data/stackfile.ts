import { isMapping, Octal } from "./yaml"

type Mapping = Record<string, unknown>

/** Fields is a part of a specification. Reading a field removes it, which leaves those that a stack file has no key for. */
class Fields {
  constructor(readonly left: Mapping) {}

  /** take returns a field, or undefined if it is empty or has its usual value. */
  take<T = string>(name: string, usual?: unknown): T | undefined {
    const value = this.left[name] ?? undefined
    delete this.left[name]
    return value === usual || value === "" ? undefined : (value as T)
  }

  number<T>(name: string, format: (n: number) => T, usual?: number): T | undefined {
    const value = this.take<number>(name, usual)
    return value === undefined ? undefined : format(value)
  }

  part(name: string): Fields {
    return new Fields((this.left[name] ?? {}) as Mapping)
  }

  list(name: string): Fields[] {
    return ((this.left[name] ?? []) as Mapping[]).map(item => new Fields(item))
  }
}

const stackLabel = "com.docker.stack.namespace"

/** stackFileOf returns a stack file with one service. networkName returns the name for the ID of a network. */
export function stackFileOf(specification: unknown, networkName: (id: string) => string): Mapping {
  const spec = new Fields(structuredClone(specification) as Mapping)
  const task = spec.part("TaskTemplate")
  const container = task.part("ContainerSpec")
  const prefix = `${spec.part("Labels").take(stackLabel) ?? ""}_`
  const fullName = spec.take("Name") ?? ""
  const name = fullName.startsWith(prefix) ? fullName.slice(prefix.length) : fullName
  const networks = task.list("Networks").map(n => {
    const options = { aliases: n.take<string[]>("Aliases")?.filter(a => a !== name), driver_opts: n.take("DriverOpts") }
    return [networkName(n.take("Target") ?? ""), pruned(options) ?? null] as const
  })
  const [secrets, configs] = [filesOf(container, "Secret"), filesOf(container, "Config")]
  const volumes = new Map<string, Mapping>()
  const service = {
    ...processOf(container),
    ports: spec.part("EndpointSpec").list("Ports").map(portOf),
    networks: Object.fromEntries(networks),
    volumes: container.list("Mounts").map(m => mountOf(m, volumes)),
    secrets,
    configs,
    ...systemOf(container),
    logging: { driver: task.part("LogDriver").take("Name"), options: task.part("LogDriver").take("Options") },
    deploy: deployOf(spec, task),
    "x-other": otherOf(spec, task),
  }
  const external = (names: unknown[]) => Object.fromEntries(names.map(n => [n, { external: true }]))
  return pruned({
    services: { [name]: service },
    networks: external(networks.map(([network]) => network)),
    volumes: Object.fromEntries(volumes),
    secrets: external(secrets.map(s => s.source)),
    configs: external(configs.map(c => c.source)),
  }) as Mapping
}

/** pruned returns a value without its blank values, empty lists and empty mappings, or undefined if nothing is left. */
function pruned(value: unknown, blank: unknown[] = []): unknown {
  if (Array.isArray(value)) {
    const items = value.map(item => pruned(item, blank)).filter(item => item !== undefined)
    return items.length > 0 ? items : undefined
  }
  if (!isMapping(value)) return blank.includes(value) ? undefined : value
  const entries = Object.entries(value)
    .map(([k, v]) => [k, pruned(v, blank)])
    .filter(([, v]) => v !== undefined)
  return entries.length > 0 ? Object.fromEntries(entries) : undefined
}

/** otherOf returns the fields that nothing has read, under their names in Docker's API. */
function otherOf(spec: Fields, task: Fields) {
  return {
    ForceUpdate: task.take("ForceUpdate", 0),
    Runtime: task.take("Runtime", "container"),
    Platforms: task
      .part("Placement")
      .list("Platforms")
      .map(p => [p.take("OS"), p.take("Architecture")].join("/")),
    ...(pruned(spec.left, [null, false, ""]) as Mapping),
  }
}

/** labelsOf returns the labels other than those that deploying a stack adds. */
function labelsOf(f: Fields) {
  for (const added of [stackLabel, "com.docker.stack.image"]) f.part("Labels").take(added)
  return f.take<Mapping>("Labels")
}

function variableOf(text: string) {
  const at = text.indexOf("=")
  return at < 0 ? [text, null] : [text.slice(0, at), text.slice(at + 1)]
}

function processOf(c: Fields) {
  const health = c.part("Healthcheck")
  return {
    image: c.take("Image"),
    entrypoint: c.take("Command"),
    command: c.take("Args"),
    working_dir: c.take("Dir"),
    user: c.take("User"),
    environment: Object.fromEntries((c.take<string[]>("Env") ?? []).map(variableOf)),
    labels: labelsOf(c),
    init: c.take("Init"),
    tty: c.take("TTY"),
    stdin_open: c.take("OpenStdin"),
    stop_signal: c.take("StopSignal"),
    stop_grace_period: c.number("StopGracePeriod", duration),
    healthcheck: {
      test: health.take("Test"),
      interval: health.number("Interval", duration),
      timeout: health.number("Timeout", duration),
      retries: health.take("Retries"),
      start_period: health.number("StartPeriod", duration),
      start_interval: health.number("StartInterval", duration),
    },
  }
}

const systemOf = (c: Fields) => ({
  hostname: c.take("Hostname"),
  extra_hosts: c.take<string[]>("Hosts")?.flatMap(line => {
    const [address, ...names] = line.trim().split(/\s+/)
    return names.length > 0 ? names.map(name => `${name}:${address}`) : [line]
  }),
  dns: c.part("DNSConfig").take("Nameservers"),
  dns_search: c.part("DNSConfig").take("Search"),
  read_only: c.take("ReadOnly"),
  cap_add: c.take("CapabilityAdd"),
  cap_drop: c.take("CapabilityDrop"),
  sysctls: c.take("Sysctls"),
  ulimits: Object.fromEntries(
    c.list("Ulimits").map(u => [u.take("Name"), { soft: u.take("Soft"), hard: u.take("Hard") }]),
  ),
  oom_score_adj: c.take("OomScoreAdj", 0),
  isolation: c.take("Isolation", "default"),
})

const portOf = (p: Fields) => ({
  target: p.take("TargetPort"),
  published: p.take("PublishedPort"),
  protocol: p.take("Protocol", "tcp"),
  mode: p.take("PublishMode", "ingress"),
})

/** mountOf returns a mount. If it is a named volume, it adds the declaration to volumes. */
function mountOf(m: Fields, volumes: Map<string, Mapping>) {
  const [type, name, options] = [m.take("Type"), m.take("Source"), m.part("VolumeOptions")]
  let source = name
  if (type === "volume" && name) {
    source = name.replace(/[^\w.-]/g, "") // a name may be a template, but a key may not
    const driver = options.part("DriverConfig")
    volumes.set(source, {
      name,
      driver: driver.take("Name"),
      driver_opts: driver.take("Options"),
      labels: labelsOf(options),
    })
  }
  return {
    type,
    source,
    target: m.take("Target"),
    read_only: m.take("ReadOnly"),
    consistency: m.take("Consistency"),
    bind: { propagation: m.part("BindOptions").take("Propagation") },
    volume: { nocopy: options.take("NoCopy") },
    tmpfs: { size: m.part("TmpfsOptions").take("SizeBytes") },
  }
}

const filesOf = (container: Fields, kind: "Secret" | "Config") =>
  container.list(`${kind}s`).map(reference => {
    const file = reference.part("File")
    const id = reference.take(`${kind}ID`)
    const source = reference.take(`${kind}Name`) ?? id
    return {
      source,
      target: file.take("Name", source),
      uid: file.take("UID", "0"),
      gid: file.take("GID", "0"),
      mode: file.number("Mode", mode => new Octal(mode), 0o444),
    }
  })

const modes = { Global: "global", ReplicatedJob: "replicated-job", GlobalJob: "global-job" }

function deployOf(spec: Fields, task: Fields) {
  const [mode, placement, restart] = [spec.part("Mode"), task.part("Placement"), task.part("RestartPolicy")]
  const [job, resources] = [mode.part("ReplicatedJob"), task.part("Resources")]
  if (job.left.MaxConcurrent === job.left.TotalCompletions) job.take("MaxConcurrent") // replicas sets both
  return {
    mode: Object.entries(modes).find(([field]) => mode.left[field])?.[1],
    replicas: mode.part("Replicated").take("Replicas") ?? job.take("TotalCompletions"),
    endpoint_mode: spec.part("EndpointSpec").take("Mode", "vip"),
    labels: labelsOf(spec),
    placement: {
      constraints: placement.take("Constraints"),
      preferences: placement.list("Preferences").map(p => ({ spread: p.part("Spread").take("SpreadDescriptor") })),
      max_replicas_per_node: placement.take("MaxReplicas"),
    },
    resources: {
      limits: resourcesOf(resources.part("Limits")),
      reservations: resourcesOf(resources.part("Reservations")),
    },
    restart_policy: {
      condition: restart.take("Condition"),
      delay: restart.number("Delay", duration),
      max_attempts: restart.take("MaxAttempts", 0),
      window: restart.number("Window", duration, 0),
    },
    update_config: rolloutOf(spec.part("UpdateConfig")),
    rollback_config: rolloutOf(spec.part("RollbackConfig")),
  }
}

const resourcesOf = (r: Fields) => ({
  cpus: r.number("NanoCPUs", n => String(n / 1e9)),
  memory: r.number("MemoryBytes", size),
  pids: r.take("Pids"),
  generic_resources: r
    .list("GenericResources")
    .map(g => g.part("DiscreteResourceSpec"))
    .map(d => ({ discrete_resource_spec: { kind: d.take("Kind"), value: d.take("Value") } })),
})

const rolloutOf = (u: Fields) => ({
  parallelism: u.take("Parallelism"),
  delay: u.number("Delay", duration),
  order: u.take("Order"),
  monitor: u.number("Monitor", duration),
  failure_action: u.take("FailureAction"),
  max_failure_ratio: u.take("MaxFailureRatio", 0),
})

/** exact returns a number in the first of the units that needs no rounding. */
function exact(n: number, units: Record<string, number>): string {
  const [unit, factor] = Object.entries(units).find(([, factor]) => n % factor === 0) ?? ["", 1]
  return `${n / factor}${unit}`
}

const duration = (ns: number) => (ns === 0 ? "0s" : exact(ns, { h: 3600e9, m: 60e9, s: 1e9, ms: 1e6, ns: 1 }))
const size = (bytes: number) => exact(bytes, { G: 2 ** 30, M: 2 ** 20, K: 2 ** 10 })
