package compose

import (
	"os"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/input"
)

// Pipes can be used like files, and are read up to a limit.
func TestPipesAsFiles(t *testing.T) {
	endless := strings.Repeat("A=1\n", input.MaxFile/4+1)
	const stack = "services: {web: {image: web}}\n"

	_, r := stackOf(t, clitest.File(t, stack+"secrets: {s: {file: "+clitest.PipeWith(t, "sesame")+"}}"))
	file := mapAt(r.config, "secrets", "s")["file"].(string)
	if text, err := os.ReadFile(file); string(text) != "sesame" || err != nil {
		t.Errorf("the secret is %q, %v", text, err)
	}
	for _, key := range []string{"", "    cpus: 0.5\n"} { // with both loaders
		all, _, err := deployedObjects(t, false, clitest.File(t, "services:\n  web:\n    image: web\n    env_file: "+clitest.PipeWith(t, "A=1\n")+"\n"+key))
		if spec := string(all["services"]["shop_web"]); err != nil || !strings.Contains(spec, `"Env":["A=1"]`) {
			t.Errorf("%v: the service is %s", err, spec)
		}
	}
	s := composeSource{names: []string{clitest.File(t, stack+"configs: {c: {file: "+clitest.PipeWith(t, endless)+"}}")}}
	if err := s.read(strings.NewReader("")); err != nil {
		t.Fatal(err)
	}
	if _, err := s.load(t.Context()); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("endless config: %v", err)
	}
	if err := loadFile(t, clitest.File(t, "services: {web: {image: web, env_file: "+clitest.PipeWith(t, endless)+"}}")); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("endless env file: %v", err)
	}
}
