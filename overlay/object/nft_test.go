package object

import (
	"log/slog"
	"net/netip"
	"os/exec"
	"testing"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/test/support/need"
)

func TestReadRulesAfterChanges(t *testing.T) {
	need.Network(t)
	err := link.InTemporaryNamespace(func() error {
		k := NewKernel(nil, slog.New(slog.DiscardHandler), false)
		holds := func(want bool, when string) error {
			for range 2 { // the second time without a change
				current := Set{}
				if err := k.readRules(current); err != nil {
					return err
				}
				if _, there := current[Untracked{}]; there != want {
					t.Errorf("%s: the rule for the tunnel is there: %t", when, there)
				}
			}
			return nil
		}
		if err := holds(false, "at first"); err != nil {
			return err
		}
		if err := nft.PutTunnel(netip.MustParseAddrPort("192.0.2.1:4789")); err != nil {
			return err
		}
		if err := holds(true, "added"); err != nil {
			return err
		}
		if err := exec.Command("nft", "flush", "ruleset").Run(); err != nil {
			return err
		}
		return holds(false, "flushed by others")
	})
	if err != nil {
		t.Fatal(err)
	}
}
