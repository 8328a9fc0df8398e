package importer

import (
	"strings"
	"testing"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/config/configfile"
	"github.com/docker/cli/cli/config/types"
	"github.com/moby/moby/api/types/swarm"
)

func TestImportNamesMissingCredentials(t *testing.T) {
	plan := Plan{Services: []Service{{Strategy: Moved}}}
	for name, image := range map[string]string{"web": "a.example/web:1", "db": "b.example/db:1"} {
		var s Service
		s.Old.Spec.Name, s.Spec.TaskTemplate.ContainerSpec = name, &swarm.ContainerSpec{Image: image}
		plan.Services = append(plan.Services, s)
	}
	config := configfile.New("")
	config.AuthConfigs["a.example"] = types.AuthConfig{Username: "me", Password: "sesame"}
	for want, auth := range map[string]func(string) (string, error){
		"none:\n  a.example: web\n  b.example: db\nA": nil,
		"none:\n  b.example: db\nA":                   func(image string) (string, error) { return command.RetrieveAuthTokenFromImage(config, image) },
	} {
		var out strings.Builder
		if showMissingCredentials(&out, plan, auth); !strings.Contains(out.String(), want) {
			t.Errorf("got %q, want %q in it", &out, want)
		}
	}
}
