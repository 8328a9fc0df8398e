import assert from "node:assert/strict"
import { test } from "node:test"
import { restarted, type ServiceSpec, withImage, withReplicas } from "./spec"

const spec: ServiceSpec = {
  Name: "web",
  Labels: { a: "b" },
  Mode: { Replicated: { Replicas: 2 } },
  TaskTemplate: {
    ContainerSpec: { Image: "nginx:1", Env: ["A=1"] },
    Placement: { Constraints: ["node.role==worker"] },
  },
}

test("scaling changes the replicas only", () => {
  assert.deepEqual(withReplicas(spec, 0), { ...spec, Mode: { Replicated: { Replicas: 0 } } })
})

test("a restart counts up", () => {
  assert.equal(restarted(restarted(spec)).TaskTemplate.ForceUpdate, 2)
})

test("an image is pinned to the digest that the registry has", () => {
  const digest = `sha256:${"0".repeat(64)}`
  const found = {
    Descriptor: { digest },
    Platforms: [
      { architecture: "amd64", os: "linux" },
      { architecture: "arm", os: "linux" },
    ],
  }
  assert.deepEqual(withImage(spec, "nginx:2", found).TaskTemplate, {
    ContainerSpec: { Image: `nginx:2@${digest}`, Env: ["A=1"] },
    Placement: {
      Constraints: ["node.role==worker"],
      Platforms: [
        { Architecture: "amd64", OS: "linux" },
        { Architecture: "", OS: "linux" },
      ],
    },
  })
  assert.equal(withImage(spec, "nginx:2").TaskTemplate.ContainerSpec?.Image, "nginx:2")
})
