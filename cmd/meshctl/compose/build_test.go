package compose

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/orchestrator/label"
)

func TestBuildsArePlanned(t *testing.T) {
	t.Setenv("TOKEN", "sesame")
	t.Setenv("FROM_ENV", "yes")
	source, stack := stackOf(t, clitest.File(t, `
services:
  App:
    secrets: [shared]
    build:
      target: prod
      args: [PRICE=$$5, FROM_ENV, MESHD_TEST_UNSET]
      additional_contexts: {base: "service:base"}
      secrets: [shared, {source: token, target: npm}]
      cache_to: [x]
  base: {image: base, build: .}
  twin: {image: "docker.io/library/base:latest", build: .}
  db: {image: postgres}
secrets:
  token: {environment: TOKEN}
  shared: {environment: TOKEN}
`))
	b := &stackBuild{source: source}
	err := b.planAll(t.Context(), stack)
	builds := b.builds
	if err != nil || len(builds) != 2 {
		t.Fatalf("builds %v, error %v; want two", builds, err)
	}
	app := builds[1]
	for what, pair := range map[string][2]any{
		"order":              {"base:latest shop_app:latest", builds[0].name + " " + app.name},
		"context":            {source.dir, app.Context},
		"options":            {map[string]string{"target": "prod", "build-arg:PRICE": "$5", "build-arg:FROM_ENV": "yes", "image-resolve-mode": "local"}, app.Options},
		"secret":             {"sesame", string(app.Secrets["npm"])},
		"secrets of cluster": {[]string{"shared"}, slices.Collect(maps.Keys(stack.Config.Secrets))},
		"ignored":            {[]specs.Key{specs.ServiceKey("App", "build.cache_to")}, stack.Ignored},
	} {
		if diff := cmp.Diff(pair[0], pair[1]); diff != "" {
			t.Errorf("%s: want-, have+:\n%s", what, diff)
		}
	}
}

func TestRefusedBuildsChangeNothing(t *testing.T) {
	for _, tt := range []struct{ flag, services, want string }{
		{"--build=false", `a: {build: .}`, "add --build"},
		{"--build", `a: {build: ./missing}`, "compose.yaml:1: services.a.build: stat"},
		{"--build", `a: {build: ., image: "a@sha256:` + strings.Repeat("0", 64) + `"}`, "without a digest"},
		{"--build", `a: {build: ., image: x}, b: {build: {context: ., target: b}, image: x}`, "a builds another image"},
		{"--build", `a: {build: {context: ., network: front}}`, "not one of"},
		{"--build", `a: {image: x, build: {dockerfile_inline: FROM scratch, secrets: [key]}}`, `no secret "key"`},
		{"--build", `a: {build: {context: ., secrets: [key]}}`, `no secret "key"`},
		{"--build", `a: {build: {context: ., additional_contexts: {x: "service:a"}}}`, "needs a itself"},
		{"--build", `a: {build: ., ports: ['8000-8002:80'], command: "a && b", dns: [wrong]}`, "services.a.dns"},
	} {
		socket, have := emptySwarm(t)
		_, _, err := runStack(t, false, socket, "", "deploy", tt.flag, "-c", clitest.File(t, "services: {"+tt.services+"}"), "shop")
		if err == nil || !strings.Contains(err.Error(), tt.want) || len(have["networks"]) > 0 {
			t.Errorf("%s: error %v, objects %v; want %q and none", tt.services, err, have, tt.want)
		}
	}
}

func TestMigrationIsBuiltOnTheApp(t *testing.T) {
	source, stack := stackOf(t, clitest.File(t, `
services:
  app: {build: ., depends_on: [migrate], pre_start: [{image: shop_migrate}, {image: busybox}, {command: a}]}
  migrate: {build: {additional_contexts: {app: "service:app"}}}
`))
	b := &stackBuild{source: source}
	if err := b.planAll(t.Context(), stack); err != nil || len(b.builds) != 2 || b.builds[0].service != "app" {
		t.Errorf("builds %v, error %v; want app and then migrate", b.builds, err)
	}
	converted := specsOf(t, source.names[0])
	specs.Pin(converted, map[string]string{"shop_migrate:latest": "pinned"})
	const want = `[{"image":"pinned"},{"image":"busybox"},{"command":["a"]}]`
	if got := converted.Services["app"].Labels[label.PreStart]; got != want {
		t.Errorf("steps %s, want %s", got, want)
	}
}
