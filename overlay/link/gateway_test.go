package link_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/test/support/need"
)

func TestDefaultGateways(t *testing.T) {
	need.Network(t)
	err := link.InTemporaryNamespace(func() error {
		for _, args := range []string{
			"link add name a type veth peer name b", "link set dev a up", "link set dev b up", "addr add 192.0.2.1/24 dev a",
			"route add default via 192.0.2.2", "route add default via 192.0.2.2 metric 7", "route add 198.51.100.0/24 via 192.0.2.4",
			"route add default metric 9 nexthop via 192.0.2.3 dev a nexthop via 192.0.2.5 dev a",
		} {
			if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
				return fmt.Errorf("ip %s: %w: %s", args, err, out)
			}
		}
		got, err := link.DefaultGateways()
		if want := "[192.0.2.2 192.0.2.3 192.0.2.5]"; err == nil && fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
