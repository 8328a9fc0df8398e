package dockercmd

import (
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
)

func TestDockerCommandsExist(t *testing.T) {
	have := map[string]bool{}
	for _, c := range All(clitest.NewCLI(t)) {
		have[c.Name()] = true
	}
	for _, name := range commandNames {
		if !have[name] {
			t.Errorf("docker's packages have no command %q any more", name)
		}
	}
}
