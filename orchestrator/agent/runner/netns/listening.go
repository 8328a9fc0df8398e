package netns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// Listening says where a container accepts connections and datagrams.
type Listening struct {
	Sockets []sockdiag.Socket
	// Devices has the index of the interface for each address, and Names the name for each index.
	Devices map[netip.Addr]int
	Names   map[int]string
	// OnlyTCP says that the kernel does not list the sockets of UDP, as that of Raspberry Pi OS.
	OnlyTCP bool
	// PublicIPv6 says that the node has an IPv6 address which the internet can reach.
	PublicIPv6 bool
	// MayForward says that the container can redirect packets, and so serve a port without a socket.
	MayForward bool
	Age        time.Duration
}

// sharesKernel matches the runtimes whose sockets the node's kernel has, unlike those of gVisor and Kata.
var sharesKernel = regexp.MustCompile(`^$|runc|crun|nvidia|youki`)

func mayForward(host *container.HostConfig) bool {
	return host.Privileged ||
		slices.ContainsFunc(host.CapAdd, func(c string) bool { return c == "ALL" || strings.HasSuffix(c, "NET_ADMIN") })
}

// ServesBySockets reports whether the sockets that the node sees of a container tell which ports it serves.
func ServesBySockets(host *container.HostConfig) bool {
	return sharesKernel.MatchString(host.Runtime) && !mayForward(host)
}

// Inspect returns the sockets and interfaces of a running container.
func Inspect(ctx context.Context, e *engine.Client, id string) (Listening, error) {
	l := Listening{Devices: map[netip.Addr]int{}, Names: map[int]string{}}
	found, err := e.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	state, host := found.Container.State, found.Container.HostConfig
	switch {
	case err != nil:
		return l, engine.Classify(err)
	case state == nil || host == nil || !state.Running:
		return l, fmt.Errorf("container %.12s is not running", id)
	case !sharesKernel.MatchString(host.Runtime):
		return l, fmt.Errorf("the runtime %s may hide its sockets", host.Runtime)
	}
	started, _ := time.Parse(time.RFC3339Nano, state.StartedAt) // otherwise it counts as old
	l.Age = time.Since(started)
	l.MayForward, l.PublicIPv6 = mayForward(host), hasPublicIPv6()
	err = inNetworkOf(fmt.Sprintf("/proc/%d", state.Pid), l.read)
	return l, err
}

// read adds the sockets and interfaces of the thread's network namespace.
func (l *Listening) read() error {
	conn, err := sockdiag.Open()
	if err != nil {
		return err
	}
	defer conn.Close()
	l.Sockets, err = conn.Receivers()
	if l.OnlyTCP = errors.Is(err, sockdiag.ErrOnlyTCP); err != nil && !l.OnlyTCP {
		return err
	}
	all, err := net.Interfaces()
	for _, i := range all {
		addrs, err := i.Addrs()
		if err != nil {
			return err
		}
		l.Names[i.Index] = i.Name
		for _, a := range addrs {
			p, _ := netip.ParsePrefix(a.String())
			l.Devices[p.Addr()] = i.Index
		}
	}
	return err
}

// OnlyIPv4 reports whether a port has sockets, and none of them takes IPv6.
func (l Listening) OnlyIPv4(protocol uint8, port uint16) bool {
	var found, six bool
	for _, s := range l.Sockets {
		if s.Protocol == protocol && s.Local.Port() == port && !s.Local.Addr().IsLoopback() {
			found, six = true, six || s.TakesIPv6()
		}
	}
	return found && !six
}

func hasPublicIPv6() bool {
	addrs, _ := net.InterfaceAddrs() // none after an error
	return slices.ContainsFunc(addrs, func(a net.Addr) bool {
		p, _ := netip.ParsePrefix(a.String())
		return p.Addr().Is6() && p.Addr().IsGlobalUnicast() && !p.Addr().IsPrivate()
	})
}
