package containers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
)

// The engine chooses free ports only on its own networks. For a container whose ports meshd publishes, meshd chooses them before the
// container is created, and writes them into its settings. So they stay the same after a restart.

// anyPortTries limits how often the kernel is asked for a port that no stopped container has.
const anyPortTries = 100

// openBindings returns the bindings of a new container, with one for each exposed port if it publishes all. It returns nil if each of them
// names its port.
func (h *Handlers) openBindings(ctx context.Context, c createRequest) (map[string][]binding, error) {
	var bindings map[string][]binding
	var all bool
	if err := errors.Join(c.host.Field("PortBindings", &bindings), c.host.Field("PublishAllPorts", &all)); err != nil {
		return nil, err
	}
	if bindings == nil {
		bindings = map[string][]binding{}
	}
	if all {
		for _, port := range h.exposed(ctx, c) {
			if len(bindings[port]) == 0 {
				bindings[port] = []binding{{}}
			}
		}
	}
	if !slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(bindings))...), binding.isOpen) {
		return nil, nil
	}
	return bindings, nil
}

// isOpen reports whether a binding leaves the port open, or gives a range.
func (b binding) isOpen() bool {
	return b.HostPort == "" || b.HostPort == "0" || strings.Contains(b.HostPort, "-")
}

// exposed returns the exposed ports of a new container and of its image. The engine reports what is wrong with either.
func (h *Handlers) exposed(ctx context.Context, c createRequest) []string {
	var name string
	var image struct {
		Config struct{ ExposedPorts map[string]struct{} }
	}
	_ = c.spec.Field("Image", &name)
	_ = h.Engine.Image(ctx, name, &image)
	_ = c.spec.Field("ExposedPorts", &image.Config.ExposedPorts) // it adds to the map
	return slices.Collect(maps.Keys(image.Config.ExposedPorts))
}

// choosePorts gives each open binding a port that neither a process nor another container has. The caller holds h.choosing until the
// engine has the container.
func (h *Handlers) choosePorts(ctx context.Context, bindings map[string][]binding) error {
	var containers []struct{ ID string }
	if err := h.Engine.Get(ctx, "/containers/json?all=1", &containers); err != nil {
		return err
	}
	taken := map[string]bool{}
	take := func(all map[string][]binding) {
		for port, hosts := range all {
			for _, b := range hosts {
				taken[b.HostPort+"/"+protocolOf(port)] = true
			}
		}
	}
	take(bindings)
	for _, c := range containers {
		take(h.ports.get(ctx, h.Engine, c.ID).bindings)
	}
	for _, port := range slices.Sorted(maps.Keys(bindings)) {
		for i, b := range bindings[port] {
			if !b.isOpen() {
				continue
			}
			free, err := freePort(ctx, protocolOf(port), b.HostPort, taken)
			if err != nil {
				return err
			}
			bindings[port][i].HostPort = free
			taken[free+"/"+protocolOf(port)] = true
		}
	}
	return nil
}

func protocolOf(port string) string {
	if _, protocol, found := strings.Cut(port, "/"); found {
		return protocol
	}
	return "tcp"
}

// freePort returns a port in a range such as 8000-8010, or else any.
func freePort(ctx context.Context, protocol, within string, taken map[string]bool) (string, error) {
	candidates := make([]int, anyPortTries)
	if strings.Contains(within, "-") {
		var first, last uint16
		if _, err := fmt.Sscanf(within, "%d-%d", &first, &last); err != nil || last < first {
			return "", fault.Invalid("invalid range of ports %q", within)
		}
		candidates = nil
		for port := int(first); port <= int(last); port++ {
			candidates = append(candidates, port)
		}
	}
	for _, candidate := range candidates {
		port, err := tryPort(ctx, protocol, candidate)
		if err == nil && !taken[port+"/"+protocol] {
			return port, nil
		}
	}
	return "", fault.New(http.StatusConflict, "no port for %s is free on this node; name one, or a wider range", protocol)
}

// tryPort binds a port for a moment, and returns its number. For zero, the kernel chooses it.
func tryPort(ctx context.Context, protocol string, port int) (string, error) {
	var config net.ListenConfig
	address := ":" + strconv.Itoa(port)
	if protocol == "udp" {
		conn, err := config.ListenPacket(ctx, protocol, address)
		if err != nil {
			return "", err
		}
		defer conn.Close()
		return portOf(conn.LocalAddr())
	}
	l, err := config.Listen(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer l.Close()
	return portOf(l.Addr())
}

func portOf(a net.Addr) (string, error) {
	_, port, err := net.SplitHostPort(a.String())
	return port, err
}
