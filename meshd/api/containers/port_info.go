package containers

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// The engine's responses contain only ports that its own networks publish. On networks of the swarm, meshd's data plane
// publishes ports. meshd adds them to the responses, from the container's configuration.

// portInfo contains the ports in a container's configuration. They never change.
type portInfo struct {
	exposed  []string // such as 80/tcp
	bindings map[string][]binding
	// published is set for tasks whose service publishes ports in mode ingress. Those of projects hide that network, which Traefik might choose.
	published bool
}

type binding struct{ HostIp, HostPort string } //nolint:revive,staticcheck // the engine's names

// readPortInfo returns the ports from the inspection of a container.
func readPortInfo(inspected []byte) (f portInfo, err error) {
	var c struct {
		Config struct {
			ExposedPorts map[string]struct{}
			Labels       map[string]string
		}
		HostConfig      struct{ PortBindings map[string][]binding }
		NetworkSettings struct {
			Networks map[string]struct{ DriverOpts map[string]string }
		}
	}
	if err := json.Unmarshal(inspected, &c); err != nil {
		return f, err
	}
	f.exposed, f.bindings = slices.Sorted(maps.Keys(c.Config.ExposedPorts)), c.HostConfig.PortBindings
	for _, n := range c.NetworkSettings.Networks {
		f.published = f.published || n.DriverOpts[netopt.Ingress] != "" && c.Config.Labels[label.Compose] == ""
	}
	return f, nil
}

// ports returns the container's ports with their bindings, in the engine's format. ipv6 tells whether they are also
// published for IPv6.
func (f portInfo) ports(ipv6 bool) map[string][]binding {
	out := map[string][]binding{}
	for _, port := range f.exposed {
		out[port] = nil
	}
	for port, hosts := range f.bindings {
		out[port] = nil
		for _, h := range hosts {
			if h.HostPort == "" || h.HostPort == "0" { // not published
				continue
			}
			out[port] = append(out[port], binding{cmp.Or(h.HostIp, "0.0.0.0"), h.HostPort})
			if ipv6 && h.HostIp == "" {
				out[port] = append(out[port], binding{"::", h.HostPort})
			}
		}
	}
	return out
}

// portSummary is a port in a list of containers.
type portSummary struct {
	IP          string `json:",omitempty"`
	PrivatePort int
	PublicPort  int `json:",omitempty"`
	Type        string
}

func (f portInfo) summary(ipv6 bool) []portSummary {
	out := []portSummary{}
	ports := f.ports(ipv6)
	for _, name := range slices.Sorted(maps.Keys(ports)) {
		number, protocol, _ := strings.Cut(name, "/")
		p := portSummary{Type: cmp.Or(protocol, string(network.TCP))}
		p.PrivatePort, _ = strconv.Atoi(number)
		for _, b := range ports[name] {
			p.IP = b.HostIp
			p.PublicPort, _ = strconv.Atoi(b.HostPort)
			out = append(out, p)
		}
		if len(ports[name]) == 0 {
			out = append(out, p)
		}
	}
	return out
}

// portCache caches the portInfo of containers. The engine's list of containers does not have it, and an inspection of
// every container would make lists slow.
type portCache struct {
	mu   sync.Mutex
	byID map[string]portInfo
	size int // number of the containers and all their ports
}

// maxCached is the maximum size of the cache, including removed containers. An image may expose
// 65,535 ports, and its container may fail and be replaced every few seconds.
const maxCached = 500_000

func (c *portCache) get(ctx context.Context, e *engine.Engine, id string) portInfo {
	c.mu.Lock()
	info, cached := c.byID[id]
	c.mu.Unlock()
	if cached {
		return info
	}
	var body json.RawMessage
	if e.Get(ctx, "/containers/"+url.PathEscape(id)+"/json", &body) != nil {
		return info // the container has been removed in the meantime
	}
	info, err := readPortInfo(body)
	if err != nil {
		return info
	}
	c.put(id, info)
	return info
}

func (c *portCache) put(id string, info portInfo) {
	size := 1 + len(info.exposed)
	for _, hosts := range info.bindings {
		size += 1 + len(hosts)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID == nil || c.size+size > maxCached {
		c.byID, c.size = map[string]portInfo{}, 0
	}
	c.byID[id] = info
	c.size += size
}
