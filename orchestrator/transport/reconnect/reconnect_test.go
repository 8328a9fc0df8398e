package reconnect

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
)

// listen serves calls on a worker's control port until ctx ends.
func listen(ctx context.Context, k *certs.Keeper, addr string, found func(string, netip.AddrPort)) error {
	port := rpc.NewServer(rpc.Config{Keeper: k, Worker: true})
	if err := port.Listen(addr); err != nil {
		return err
	}
	go Serve(port.Reconnects(), func(id string, at netip.AddrPort) string { found(id, at); return "" })
	return port.Serve(ctx)
}

func call(ctx context.Context, k *certs.Keeper, at, own netip.AddrPort) error {
	_, err := Call(ctx, k, at, own)
	return err
}

func TestReconnect(t *testing.T) {
	ca, err := certs.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	foreign, err := certs.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	worker := certstest.Keeper(t, ca, t.TempDir(), "worker", certs.RoleWorker)
	ctx, stop := context.WithCancel(t.Context())
	addr := rpctest.FreeAddr(t)
	at, own := netip.MustParseAddrPort(addr), netip.MustParseAddrPort("192.0.2.1:2377")
	found := make(chan string, 10)
	done := make(chan error, 1)
	go func() {
		done <- listen(ctx, worker, addr, func(id string, at netip.AddrPort) { found <- id + " " + at.String() })
	}()
	manager := certstest.Keeper(t, ca, t.TempDir(), "manager", certs.RoleManager)
	for deadline := time.Now().Add(10 * time.Second); call(ctx, manager, at, own) != nil; {
		if time.Now().After(deadline) {
			t.Fatal("the node does not answer")
		}
	}
	if got := <-found; got != "manager 192.0.2.1:2377" {
		t.Errorf("found %s", got)
	}
	for name, k := range map[string]*certs.Keeper{
		"another worker":           certstest.Keeper(t, ca, t.TempDir(), "other", certs.RoleWorker),
		"a manager of other swarm": certstest.Keeper(t, foreign, t.TempDir(), "foreign", certs.RoleManager),
	} {
		_ = call(ctx, k, at, own) // the caller may or may not notice the rejection
		select {
		case got := <-found:
			t.Errorf("%s was found as %s", name, got)
		case <-time.After(100 * time.Millisecond):
		}
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// An unauthenticated client that holds connections open does not lock out a manager.
func TestUnauthenticatedCallersDoNotBlockManagers(t *testing.T) {
	ca, err := certs.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	worker, manager := certstest.Keeper(t, ca, t.TempDir(), "worker", certs.RoleWorker), certstest.Keeper(t, ca, t.TempDir(), "manager", certs.RoleManager)
	at := netip.MustParseAddrPort(rpctest.FreeAddr(t))
	ctx, stop := context.WithCancel(t.Context())
	found, done := make(chan string, 1), make(chan error, 1)
	go func() {
		done <- listen(ctx, worker, at.String(), func(id string, _ netip.AddrPort) { found <- id })
	}()
	stranger := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	open := 0
	for deadline := time.Now().Add(10 * time.Second); open < 512; {
		c, err := stranger.Dial("tcp", at.String())
		if err == nil {
			open++
			defer c.Close()
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	if err := call(ctx, manager, at, netip.MustParseAddrPort("192.0.2.1:2377")); err != nil {
		t.Errorf("a manager calls: %v", err)
	} else if got := <-found; got != "manager" {
		t.Errorf("found %s", got)
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
