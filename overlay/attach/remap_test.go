package attach

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/test/support/need"
)

// With userns-remap, a container's network namespace belongs to another user namespace.
func TestQueriesOfRemappedContainers(t *testing.T) {
	need.Network(t)
	container := exec.Command("sleep", "600")
	container.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET}
	if err := container.Start(); err != nil {
		t.Skip("no user namespaces:", err)
	}
	t.Cleanup(func() { _, _ = container.Process.Kill(), container.Wait() })
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", container.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	own, gateway := netip.MustParseAddr("10.255.0.2"), netip.MustParseAddr("10.255.0.1")
	if err := redirectIn(ns, own, gateway, true); err != nil {
		t.Fatal(err)
	}
	var resolver net.PacketConn
	err = link.InTemporaryNamespace(func() error {
		script := `ip link add mv0 up type veth peer name mesh0 netns $0; ip addr add 10.255.0.1/24 dev mv0
			nsenter -n -t $0 sh -ec 'ip link set lo up; ip link set mesh0 up; ip addr add 10.255.0.2/24 dev mesh0'`
		if out, err := exec.Command("sh", "-ec", script, fmt.Sprint(container.Process.Pid)).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		resolver, err = net.ListenPacket("udp", "10.255.0.1:53")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer resolver.Close()
	go func() {
		if _, from, err := resolver.ReadFrom(make([]byte, 16)); err == nil {
			_, _ = resolver.WriteTo([]byte(from.(*net.UDPAddr).IP.String()), from)
		}
	}()
	conn, err := link.Dial(t.Context(), ns, net.Dialer{}, "udp", netip.AddrPortFrom(nft.EngineResolver, 53))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Write([]byte("query")); err != nil {
		t.Fatal(err)
	}
	answer := make([]byte, 64)
	if n, err := conn.Read(answer); err != nil || string(answer[:n]) != own.String() {
		t.Errorf("the resolver saw the client %q (%v), want %s", answer[:n], err, own)
	}
}

func TestConfinedContainerCannotReachTheEngine(t *testing.T) {
	need.Network(t)
	err := link.InTemporaryNamespace(func() error {
		if err := exec.Command("ip", "link", "set", "lo", "up").Run(); err != nil {
			return err
		}
		ns, err := os.Open("/proc/thread-self/ns/net")
		if err != nil {
			return err
		}
		defer ns.Close()
		engine, err := net.ListenPacket("udp", "127.0.0.11:0")
		if err != nil {
			return err
		}
		defer engine.Close()
		for _, confined := range []bool{true, false} {
			if err := redirectIn(ns, netip.MustParseAddr("10.255.0.2"), netip.MustParseAddr("10.255.0.1"), confined); err != nil {
				return err
			}
			engine.WriteTo(fmt.Append(nil, confined), engine.LocalAddr())
		}
		engine.SetDeadline(time.Now().Add(time.Minute))
		query := make([]byte, 16)
		n, _, err := engine.ReadFrom(query)
		if string(query[:n]) == "true" {
			t.Error("the engine got the query of a confined container")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
