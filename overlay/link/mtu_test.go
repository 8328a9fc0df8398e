package link

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

// A team device does not let the MTU of its ports change. The node's end must follow the network nevertheless.
func TestContainerCanRefuseAnMTU(t *testing.T) {
	need.Network(t)
	const id = "abcdefabcdef"
	supported := true
	err := InTemporaryNamespace(func() error {
		if exec.Command("ip", "link", "add", "team0", "type", "team").Run() != nil {
			supported = false
			return nil
		}
		c, err := Open()
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.PutVeth(Veth{ID: id, MTU: 1450, Alias: "test"}); err != nil {
			return err
		}
		if out, err := exec.Command("ip", "link", "set", PeerName(id), "master", "team0").CombinedOutput(); err != nil {
			return errors.New(strings.TrimSpace(string(out)))
		}
		if err := c.PutMTU(id, 1400); !errors.Is(err, ErrRefused) {
			t.Errorf("got %v, want %v", err, ErrRefused)
		}
		host, err := c.h.LinkByName(HostName(id))
		if err == nil && host.Attrs().MTU != 1400 {
			t.Errorf("the node's end has an MTU of %d", host.Attrs().MTU)
		}
		return err
	})
	if !supported {
		t.Skip("this kernel has no team devices; make test-long STEP=kernels runs it on one that has")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// For an interface with hundreds of long names, the kernel's response exceeds the receive buffer of package netlink.
func TestContainerWithManyNamesCannotKeepAnMTU(t *testing.T) {
	need.Network(t)
	const id = "abcdefabcdef"
	err := InTemporaryNamespace(func() error {
		c, err := Open()
		if err != nil {
			return err
		}
		defer c.Close()
		container, err := startContainer(c, id)
		if err != nil {
			return err
		}
		defer func() { _, _ = container.Process.Kill(), container.Wait() }()
		var names strings.Builder
		for i := range 496 {
			fmt.Fprintf(&names, "link property add dev %s altname %0127d\n", PeerName(id), i)
		}
		ip := exec.Command("nsenter", "--net=/proc/"+strconv.Itoa(container.Process.Pid)+"/ns/net", "ip", "-batch", "-")
		ip.Stdin = strings.NewReader(names.String())
		if out, err := ip.CombinedOutput(); err != nil {
			return errors.New(strings.TrimSpace(string(out)))
		}
		if err := c.PutMTU(id, 1400); !errors.Is(err, ErrRefused) {
			t.Errorf("got %v, want %v", err, ErrRefused)
		}
		if err := c.Silence(id, [6]byte{2, 0, 0, 0, 0, 1}); err != nil {
			t.Error(err)
		}
		host, err := c.h.LinkByName(HostName(id))
		if err == nil && (host.Attrs().MTU != 1400 || host.Attrs().RawFlags&unix.IFF_NOARP == 0) {
			t.Errorf("the node's end has an MTU of %d and flags %#x", host.Attrs().MTU, host.Attrs().RawFlags)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
