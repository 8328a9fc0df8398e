import { computed } from "@preact/signals"
import { byName } from "./format"
import { live } from "./state"
import type { Network, Payload, Service } from "./types"

export interface Stack {
  name: string
  services: Service[]
  networks: Network[]
  secrets: Payload[]
  configs: Payload[]
}

type Parts = Omit<Stack, "name">

export const sorted = <T extends { name: string }>(all: Iterable<T>): T[] =>
  [...all].sort((a, b) => byName(a.name, b.name))

export const services = computed(() => sorted(live.service.value.values()))
export const nodes = computed(() => sorted(live.node.value.values()))
export const networks = computed(() => sorted(live.network.value.values()))
export const secrets = computed(() => sorted(live.secret.value.values()))
export const configs = computed(() => sorted(live.config.value.values()))

/** stacks groups what belongs to a stack, sorted by name. */
export const stacks = computed(() => {
  const found = new Map<string, Stack>()
  const add = <K extends keyof Parts>(part: K, all: Parts[K]) => {
    for (const object of all) {
      if (!object.stack) continue
      const stack = found.get(object.stack) ?? {
        name: object.stack,
        services: [],
        networks: [],
        secrets: [],
        configs: [],
      }
      found.set(stack.name, stack)
      ;(stack[part] as (typeof object)[]).push(object)
    }
  }
  add("services", services.value)
  add("networks", networks.value)
  add("secrets", secrets.value)
  add("configs", configs.value)
  return sorted(found.values())
})

/** servicesUsing returns the services that use a network, a secret or a config. */
export const servicesUsing = (kind: "networks" | "secrets" | "configs", id: string) =>
  services.value.filter(s => s[kind]?.includes(id))

/** networkName returns the name of a network, or its ID if it is gone. */
export const networkName = (id: string) => live.network.value.get(id)?.name ?? id
