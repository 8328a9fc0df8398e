// Deploys, policy, merged logs and backups of the made-up cluster.

import type { Backup, Operation, RestorePlan } from "../src/data/backups"
import type { Deploy, Plan } from "../src/data/deploys"
import type { Policy } from "../src/pages/stack/policy"
import { ago, small } from "./cluster"

export const plan: Plan = {
  Objects: [
    {
      Action: "update",
      Kind: "service",
      Name: "shop_api",
      Replaced: ["shop_api.1", "shop_api.2"],
      Fields: [
        { Name: "Image", Old: "registry.example.com/shop/api:2.7", New: "registry.example.com/shop/api:2.8.1" },
        { Name: "Env.TITLE", Old: "", New: "<b>sale</b>" },
      ],
    },
    { Action: "remove", Kind: "service", Name: "shop_search" },
  ],
}

const deploys: Deploy[] = [
  { Number: 4, Time: ago(4_000), Author: "", Changed: ["shop_api", "shop_db", "shop_web"] },
  {
    Number: 5,
    Time: ago(300),
    Author: "ci",
    Changed: ["shop_api"],
    Result: "failed",
    Why: "shop_api fails most requests",
    Diff: plan,
  },
  {
    Number: 6,
    Time: ago(12),
    Author: "ann@node1",
    Result: "pending",
    Changed: ["shop_api", "shop_search"],
    Diff: plan,
  },
]

const idOf = (name: string) =>
  [...small()].find(([, o]) => (o as { name?: string }).name === name)?.[0].split("/")[1] ?? ""

const rules = {
  Mode: "enforce",
  Nodes: 3,
  Acknowledged: 3,
  From: [{ Rule: "shop_web:8080" }],
  To: [{ Rule: "any", Implied: true }],
}

export const policy: Policy = {
  Workloads: [
    { ...rules, ID: idOf("shop_api"), Name: "shop_api" },
    {
      ...rules,
      ID: idOf("shop_db"),
      Name: "shop_db",
      Acknowledged: 2,
      From: [{ Rule: "shop_apj", Problem: "no such service" }],
    },
    { ...rules, ID: idOf("shop_search"), Name: "shop_search", Mode: "audit" },
  ],
  Missing: [{ Hostname: "node5", Reason: "silent" }],
}

const backupsOf = (Volume: string): Backup[] =>
  [1, 2, 3].map(i => ({
    ID: `${i}47d7551aa`,
    Volume,
    Service: "shop_db",
    Time: ago(i * 1_440),
    Size: 42e8,
    Notes: i === 2 ? ["shrunk"] : [],
  }))

const operations: Operation[] = []

/** stackReply responds to a request about stacks or backups, or returns undefined. */
export function stackReply(
  path: string,
  params: URLSearchParams,
  body: { DryRun?: boolean; Number?: number; ID?: string },
): unknown {
  const [, kind, name = params.get("volume") ?? "blog_uploads", action = kind] = path.split("/")
  if (action === "history") return deploys
  if (action === "policy") return policy
  if (action === "volume-backups") return backupsOf(name)
  if (action === "volume-operations") return operations.filter(op => op.Volumes.includes(name))
  if (action === "rollback") {
    const Restores = body.Number || 4
    if (!body.DryRun)
      deploys.push({
        Number: deploys.length + 4,
        Time: ago(0),
        Author: "ann",
        Restores,
        Changed: ["shop_api"],
        Diff: plan,
      })
    return { Number: Restores, Plan: plan }
  }
  if (action !== "backup" && action !== "restore") return undefined
  if (body.DryRun) {
    const Effects = [
      "Service shop_db stops on node node1 while the data is replaced.",
      `Volume ${name} on node node1 is kept under a new name.`,
    ]
    return {
      Backups: backupsOf(name).filter(b => b.ID === body.ID),
      NodeID: "1",
      Hostname: "node1",
      Effects,
    } satisfies RestorePlan
  }
  const op = {
    ID: `${operations.length}`,
    Action: action,
    Volumes: [name],
    From: "node1",
    Phase: "copying",
    Since: ago(0),
  }
  operations.unshift(op)
  setTimeout(
    () =>
      Object.assign(op, name.endsWith("wal") ? { Phase: "failed", Error: "the target is full" } : { Phase: "done" }),
    3_000,
  )
  return op
}

/** mergedLogs returns the body of /mesh/logs. */
export function mergedLogs(params: URLSearchParams): string {
  const grep = new RegExp(params.get("grep")?.replace("(?i)", "") ?? "", "i")
  const lines = Array.from({ length: 40 }, (_, i) => ({
    Time: ago(40 - i),
    Service: i % 3 ? "shop_web" : "shop_api",
    Replica: "1",
    Node: "node1",
    Text: i % 3 ? "GET /products?page=2 200 31ms" : "connection to <db> was reset (attempt 1), trying again",
  }))
  return [{ Error: "node node5 does not respond" }, ...lines.filter(l => grep.test(l.Text))]
    .map(l => `${JSON.stringify(l)}\n`)
    .join("")
}
