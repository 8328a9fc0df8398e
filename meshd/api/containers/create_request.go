package containers

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label/lint"
)

// createRequest is a request to create a container.
type createRequest struct {
	spec, host, networking wire.Object            // the body, HostConfig and NetworkingConfig
	dns                    []string               // HostConfig.Dns
	mode                   string                 // HostConfig.NetworkMode
	endpoints              map[string]wire.Object // NetworkingConfig.EndpointsConfig
	labels                 map[string]string      // Labels
	warnings               []string               // for the response
}

func readCreateRequest(body []byte) (c createRequest, err error) {
	if err := json.Unmarshal(body, &c.spec); err != nil {
		return c, fault.Invalid("invalid JSON: %v", err)
	}
	if err := cmp.Or(c.spec.Field("HostConfig", &c.host), c.spec.Field("NetworkingConfig", &c.networking)); err != nil {
		return c, err
	}
	_ = c.spec.Field("Labels", &c.labels) // the engine reports invalid ones
	c.warnings = lint.Warnings(lint.Container(c.labels))
	c.host, c.networking = wire.OrEmpty(c.host), wire.OrEmpty(c.networking)
	return c, cmp.Or(c.host.Field("NetworkMode", &c.mode), c.host.Field("Dns", &c.dns), c.networking.Field("EndpointsConfig", &c.endpoints))
}

// networks returns the names of the networks in the request, without the engine's predefined ones. That of the network
// mode comes first.
func (c createRequest) networks() []string {
	names := append([]string{c.mode}, slices.Sorted(maps.Keys(c.endpoints))...)
	seen := map[string]bool{}
	return slices.DeleteFunc(names, func(name string) bool {
		duplicate := seen[name]
		seen[name] = true
		return duplicate || name == "" || name == network.NetworkDefault || spec.Predefined[name] || isContainerMode(name)
	})
}

// containerMode begins the network mode of a container that shares the network namespace of another.
const containerMode = "container:"

func isContainerMode(mode string) bool { return strings.HasPrefix(mode, containerMode) }

// rewrite keeps one network in the request, if possible that of the network mode, because engines before API 1.44 do
// not support more. It returns the others, to which the container must be connected later. plan has the addresses for
// the networks in names, which are those of the swarm.
func (c *createRequest) rewrite(names []string, plan agent.AttachmentPlan) (later []link) {
	var settings []wire.Object
	for _, name := range names {
		settings = append(settings, c.endpoints[name])
	}
	planned, mode := links(plan, settings...), c.mode
	for _, name := range c.allNetworks() {
		l := link{network: name, settings: wire.OrEmpty(c.endpoints[name])}
		if i := slices.Index(names, name); i >= 0 {
			l = planned[i+1]
		}
		if name == mode {
			c.mode = l.network
		}
		later = append(later, l)
	}
	c.host.Set("NetworkMode", c.mode)
	c.networking.Set("EndpointsConfig", map[string]wire.Object{later[0].network: later[0].settings})
	return append(later[1:], planned[:min(1, len(planned))]...)
}

// allNetworks returns the names of all networks for the container. That of the network mode comes first.
func (c createRequest) allNetworks() []string {
	names := slices.Sorted(maps.Keys(c.endpoints))
	_, named := c.endpoints[c.mode]
	if !named && !slices.Contains(c.networks(), c.mode) {
		return names
	}
	return append([]string{c.mode}, slices.DeleteFunc(names, func(n string) bool { return n == c.mode })...)
}

func (c createRequest) encode() []byte {
	c.spec.Set("HostConfig", c.host)
	c.spec.Set("NetworkingConfig", c.networking)
	return wire.Encoded(c.spec)
}

// rename replaces the name of a network. It also removes the ID from the endpoint, because the engine has another ID.
func (c *createRequest) rename(from, to string) {
	if endpoint, found := c.endpoints[from]; found {
		endpoint = wire.OrEmpty(endpoint)
		endpoint.Remove("NetworkID")
		delete(c.endpoints, from)
		c.endpoints[to] = endpoint
		c.networking.Set("EndpointsConfig", c.endpoints)
	}
	if c.mode == from {
		c.mode = to
		c.host.Set("NetworkMode", to)
	}
}

// moveMAC copies the MAC address of an endpoint to the field that older engines read. They support an address only for the
// network of the network mode. moveMAC does not change invalid requests.
func moveMAC(body []byte) []byte {
	var spec wire.Object
	var networking struct {
		EndpointsConfig map[string]struct{ MacAddress string }
	}
	var host struct{ NetworkMode string }
	if json.Unmarshal(body, &spec) != nil || spec.Field("NetworkingConfig", &networking) != nil || spec.Field("HostConfig", &host) != nil {
		return body
	}
	mac := networking.EndpointsConfig[host.NetworkMode].MacAddress
	if len(networking.EndpointsConfig) == 1 {
		for _, e := range networking.EndpointsConfig {
			mac = e.MacAddress
		}
	}
	if mac == "" {
		return body
	}
	spec.Set("MacAddress", mac)
	out, err := json.Marshal(spec)
	if err != nil {
		return body
	}
	return out
}
