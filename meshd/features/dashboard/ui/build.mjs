// build.mjs [page|tests|mock] bundles the page into dist/, or the tests or the mock server into build/.

import { cpSync, globSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { build } from "esbuild"

const common = { bundle: true, logLevel: "warning", jsx: "automatic", jsxImportSource: "preact", charset: "utf8" }

/** Browsers that support everything that the styles use, such as nesting and light-dark(). */
const browsers = ["chrome123", "firefox128", "safari17.5"]

const page = {
  ...common,
  format: "esm",
  minify: true,
  target: browsers,
  outdir: "dist",
  legalComments: "none",
  metafile: true,
}

/** licences returns the licence texts of all packages that are part of the bundles. */
function licences({ inputs }) {
  const packages = new Set()
  for (const path of Object.keys(inputs)) {
    const name = path.match(/node_modules\/((?:@[^/]+\/)?[^/]+)\//)?.[1]
    if (name) packages.add(name)
  }
  return [...packages].sort().map(licence).join("\n")
}

function licence(name) {
  const dir = `node_modules/${name}`
  const file = readdirSync(dir).find(f => /^licen[cs]e/i.test(f))
  if (!file) throw new Error(`${name} has no licence file`)
  const { version } = JSON.parse(readFileSync(`${dir}/package.json`, "utf8"))
  const text = readFileSync(`${dir}/${file}`, "utf8").replaceAll("\r\n", "\n").trim()
  return `${name} ${version}\n${"=".repeat(72)}\n${text}\n`
}

async function buildPage() {
  rmSync("dist", { recursive: true, force: true })
  const { metafile } = await build({
    ...page,
    entryPoints: { app: "src/app.tsx", style: "src/styles/index.css", terminal: "src/terminal/terminal.ts" },
    external: ["./terminal.js"], // loaded when somebody opens a terminal
  })
  writeFileSync("dist/licences.txt", licences(metafile))
  for (const name of ["index.html", "icon.svg"]) cpSync(`src/${name}`, `dist/${name}`)
}

function buildForNode(entryPoints, outdir) {
  rmSync(outdir, { recursive: true, force: true })
  return build({
    ...common,
    platform: "node",
    target: "node26",
    format: "esm",
    entryPoints,
    outdir,
    outbase: ".",
    external: ["yaml"],
  })
}

switch (process.argv[2] ?? "page") {
  case "page":
    await buildPage()
    break
  case "tests":
    await buildForNode(globSync("src/**/*.test.*"), "build/tests")
    break
  case "mock":
    await buildForNode({ server: "mock/server.ts" }, "build/mock")
    break
  default:
    throw new Error("usage: node build.mjs [page|tests|mock]")
}
