/** ServiceSpec has the fields of Docker's service specification that actions change. Others are sent back as they are. */
export interface ServiceSpec {
  Name: string
  Mode?: { Replicated?: { Replicas?: number }; [mode: string]: unknown }
  TaskTemplate: {
    ContainerSpec?: { Image: string; [field: string]: unknown }
    Placement?: { Platforms?: Platform[]; [field: string]: unknown }
    ForceUpdate?: number
    [field: string]: unknown
  }
  [field: string]: unknown
}

interface Platform {
  Architecture?: string
  OS?: string
}

/** Distribution is what a registry knows of an image. */
export interface Distribution {
  Descriptor: { digest: string }
  Platforms?: { architecture?: string; os?: string }[]
}

export const withReplicas = (s: ServiceSpec, replicas: number): ServiceSpec => ({
  ...s,
  Mode: { ...s.Mode, Replicated: { ...s.Mode?.Replicated, Replicas: replicas } },
})

/** restarted returns a specification that replaces all tasks. */
export const restarted = (s: ServiceSpec): ServiceSpec => ({
  ...s,
  TaskTemplate: { ...s.TaskTemplate, ForceUpdate: (s.TaskTemplate.ForceUpdate ?? 0) + 1 },
})

/**
 * withImage returns a specification with another image. Like the docker command, it adds the digest and the platforms
 * from the registry, if the registry can be asked, so that all nodes run the same image.
 */
export function withImage(s: ServiceSpec, image: string, found?: Distribution): ServiceSpec {
  const pinned = found && !image.includes("@") ? `${image}@${found.Descriptor.digest}` : image
  const TaskTemplate = { ...s.TaskTemplate, ContainerSpec: { ...s.TaskTemplate.ContainerSpec, Image: pinned } }
  const platforms = found?.Platforms?.map(p => ({
    // Nodes and registries name the variants of arm differently.
    Architecture: p.architecture?.toLowerCase() === "arm" ? "" : (p.architecture ?? ""),
    OS: p.os ?? "",
  }))
  if (platforms?.length) TaskTemplate.Placement = { ...s.TaskTemplate.Placement, Platforms: platforms }
  return { ...s, TaskTemplate }
}
