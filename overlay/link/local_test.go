package link_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/test/support/need"
)

func TestLocalAddrs(t *testing.T) {
	need.Network(t)
	var got []string
	err := link.InTemporaryNamespace(func() error {
		for _, args := range []string{
			"link set dev lo up", "link add name a type veth peer name b", "link set dev a up", "addr add 192.0.2.1/24 dev a", "addr add 203.0.113.1/32 dev lo", "addr add 2001:db8::1/128 dev lo",
			"route add local 198.51.100.8/30 dev lo", "route add local 198.18.0.0/15 dev lo", "link add name mesh0 type veth peer name c", "link set dev mesh0 up", "addr add 10.254.0.1/32 dev mesh0",
		} {
			if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
				return fmt.Errorf("ip %s: %w: %s", args, err, out)
			}
		}
		netlink, err := link.Open()
		if err != nil {
			return err
		}
		defer netlink.Close()
		addrs, err := netlink.LocalAddrs()
		for _, a := range addrs {
			got = append(got, a.String())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	have := strings.Join(got, " ")
	for _, want := range []string{"192.0.2.1", "203.0.113.1", "2001:db8::1", "198.51.100.8", "198.51.100.11"} {
		if !strings.Contains(have+" ", want+" ") {
			t.Errorf("%s is missing in %s", want, have)
		}
	}
	if len(got) != 7 {
		t.Errorf("%d addresses, want 7: %s", len(got), have)
	}
}
