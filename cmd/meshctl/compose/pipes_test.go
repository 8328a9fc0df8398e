package compose

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
)

// Pipes can be used like files, and are read up to a limit.
func TestPipesAsFiles(t *testing.T) {
	endless := strings.Repeat("A=1\n", input.MaxFile/4+1)
	const stack = "services: {web: {image: web}}\n"

	objects := specsOf(t, clitest.File(t, stack+"secrets: {s: {file: "+clitest.PipeWith(t, "sesame")+"}}")).Objects
	if text := objects[stacks.Object{Secret: true, Name: "shop_s"}].Data; string(text) != "sesame" {
		t.Errorf("the secret is %q", text)
	}
	for _, key := range []string{"", "    cpus: 0.5\n"} { // with both loaders
		all, _, err := deployedObjects(t, false, clitest.File(t, "services:\n  web:\n    image: web\n    env_file: "+clitest.PipeWith(t, "A=1\n")+"\n"+key))
		if spec := string(all["services"]["shop_web"]); err != nil || !strings.Contains(spec, `"Env":["A=1"]`) {
			t.Errorf("%v: the service is %s", err, spec)
		}
	}
	file := clitest.File(t, stack+"configs: {c: {file: "+clitest.PipeWith(t, endless)+"}}")
	if err := loadFile(t, file); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("endless config: %v", err)
	}
	if err := loadFile(t, clitest.File(t, "services: {web: {image: web, env_file: "+clitest.PipeWith(t, endless)+"}}")); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("endless env file: %v", err)
	}
}
