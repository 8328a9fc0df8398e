package object

import (
	"log/slog"
	"maps"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/google/nftables"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/overlaytest"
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

func TestReadDuringAFlushSeesAllOrNothing(t *testing.T) {
	overlaytest.OwnNamespace(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	netlink, err := link.Open()
	check(err)
	defer netlink.Close()
	other, err := nftables.New(nftables.AsLasting()) // its socket stays in this namespace
	check(err)
	defer other.CloseLasting()
	read := func() Set {
		current, err := NewKernel(netlink, slog.New(slog.DiscardHandler), false).Read(nil, func(string) (string, bool) { return "", false })
		check(err)
		return current
	}
	const moments = 20
	for moment := range time.Duration(moments) {
		check(nft.PutTunnel(netip.MustParseAddrPort("192.0.2.1:4789")))
		check(bridge.PutEdge(bridge.Edge{Port: 4789}))
		began := time.Now()
		before := read()
		flushed := make(chan error, 1)
		time.AfterFunc(time.Since(began)*moment/moments, func() {
			other.FlushRuleset()
			flushed <- other.Flush()
		})
		during := read()
		check(<-flushed)
		if after := read(); !maps.Equal(during, before) && !maps.Equal(during, after) {
			t.Fatalf("read %v, want %v or %v", during, before, after)
		}
	}
}
