package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/node"
)

func TestJoinAtDockersPort(t *testing.T) {
	failed := errors.New("no manager")
	for _, c := range []struct {
		own     ports.Ports
		manager string
		want    string
	}{
		{ports.BesideSwarm(), "192.0.2.1:2377", "meshd beside it has port 2378"},
		{ports.BesideSwarm(), "192.0.2.1", "no manager"},
		{ports.Default(), "192.0.2.1:2377", "no manager"},
	} {
		m := &Membership{cfg: Config{Config: node.Config{Ports: c.own}}}
		if err := m.explainPort([]string{c.manager}, failed); !errors.Is(err, failed) || !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.manager, err, c.want)
		}
	}
}
