package attach

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strconv"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// defaultInterface is the prefix of all other interfaces, as with Docker's own drivers.
const defaultInterface = "eth"

// genericOptions is the key under which the engine passes the options of "network create -o".
const genericOptions = "com.docker.network.generic"

// internalOption is the option that the engine sets for networks created with --internal.
const internalOption = "com.docker.network.internal"

// contentType is the content type of all answers.
const contentType = "application/vnd.docker.plugins.v1.1+json"

// The bodies of the calls, with the fields that are used here.
type (
	createNetworkRequest struct {
		NetworkID string
		Options   map[string]json.RawMessage
		IPv4Data  []ipData
		IPv6Data  []ipData
	}
	ipData struct {
		Pool    string
		Gateway string
	}
	endpointRequest struct {
		NetworkID  string
		EndpointID string
		Interface  *endpointInterface
		SandboxKey string
		Options    map[string]json.RawMessage
	}
	endpointInterface struct {
		Address     string `json:",omitempty"`
		AddressIPv6 string `json:",omitempty"`
		MacAddress  string `json:",omitempty"`
	}
	createEndpointResponse struct {
		// Interface has only what the engine did not specify itself.
		Interface endpointInterface
	}
	joinResponse struct {
		InterfaceName         interfaceName
		Gateway               string        `json:",omitempty"`
		GatewayIPv6           string        `json:",omitempty"`
		StaticRoutes          []staticRoute `json:",omitempty"`
		DisableGatewayService bool
	}
	// staticRoute is a route through the container's own interface.
	staticRoute struct {
		Destination string
		RouteType   int
	}
	interfaceName struct {
		SrcName   string
		DstPrefix string
		DstName   string `json:",omitempty"`
	}
)

// network maps a network of the engine to a network of the cluster.
type network struct {
	NetworkID string
	VNI       uint32
	Mesh      bool
	NoIPv4    bool `json:",omitempty"`
	Internal  bool `json:",omitempty"`
	Multicast bool `json:",omitempty"`
	// ChecksPorts refuses containers whose ports nobody publishes. Networks of earlier versions lack it, so that their containers still start.
	ChecksPorts bool `json:",omitempty"`
	// Open exempts the network from Config.RequireTask, because an earlier version has let such a container in. It is nil in the files
	// of those versions.
	Open     *bool `json:",omitempty"`
	Gateways []netip.Addr
	// Subnets are all subnets of the network. A container has at most one address per IP version.
	Subnets []netip.Prefix `json:",omitempty"`
}

// routeOnLink is the engine's number for a route without a next hop.
const routeOnLink = 1

// routes returns routes to the network's other subnets. The engine itself sets one only for the subnet of the
// container's address.
func (n network) routes(addrs []netip.Prefix) []staticRoute {
	var out []staticRoute
	for _, s := range n.Subnets {
		own, family := false, false
		for _, a := range addrs {
			own = own || s.Contains(a.Addr())
			family = family || s.Addr().Is4() == a.Addr().Is4()
		}
		if family && !own {
			out = append(out, staticRoute{Destination: s.String(), RouteType: routeOnLink})
		}
	}
	return out
}

var (
	errUnknownNetwork  = errors.New("unknown network: create it through meshd")
	errUnknownEndpoint = errors.New("unknown endpoint")
)

func (r createNetworkRequest) network() (network, error) {
	options := map[string]string{}
	if raw, ok := r.Options[genericOptions]; ok && string(raw) != "null" {
		if err := json.Unmarshal(raw, &options); err != nil {
			return network{}, fmt.Errorf("options of the network: %w", err)
		}
	}
	vni, err := strconv.ParseUint(options[netopt.VNI], 10, 24)
	if err != nil || vni == 0 {
		return network{}, fmt.Errorf("option %s is %q; meshd creates the engine's networks itself, create yours with docker network create --driver overlay",
			netopt.VNI, options[netopt.VNI])
	}
	internal := false
	if raw, ok := r.Options[internalOption]; ok {
		if err := json.Unmarshal(raw, &internal); err != nil {
			return network{}, fmt.Errorf("option %s: %w", internalOption, err)
		}
	}
	n := network{
		NetworkID: options[netopt.Network], VNI: uint32(vni),
		Mesh: options[netopt.Mesh] == "true", NoIPv4: options[netopt.NoIPv4] == "true",
		Internal: internal, Multicast: options[netopt.Multicast] == "true",
	}
	if n.NoIPv4 {
		r.IPv4Data = nil
	}
	for _, d := range append(r.IPv4Data, r.IPv6Data...) {
		if d.Pool != "" {
			pool, err := netip.ParsePrefix(d.Pool)
			if err != nil {
				return network{}, fmt.Errorf("pool: %w", err)
			}
			n.Subnets = append(n.Subnets, pool.Masked())
		}
		if d.Gateway == "" {
			continue
		}
		gateway, err := netip.ParsePrefix(d.Gateway)
		if err != nil {
			return network{}, fmt.Errorf("gateway: %w", err)
		}
		n.Gateways = append(n.Gateways, gateway.Addr())
	}
	return n, nil
}

// endpoint returns the endpoint that CreateEndpoint describes.
func (r endpointRequest) endpoint(n network) (e endpoint, err error) {
	if e.Attachment, err = r.attachment(n); err != nil {
		return e, err
	}
	if ports := r.Options["com.docker.network.portmap"]; n.ChecksPorts && e.TaskID == "" && len(ports) > len("null") {
		return e, errors.New("the ports of this container would not be published, because it is on a network of the cluster: " +
			`create it through meshd's socket, or move its project with "meshctl compose up"`)
	}
	noGateway := ""
	err = errors.Join(r.option(netopt.Interface, &e.Interface), r.option(netopt.InterfaceName, &e.InterfaceName), r.option(netopt.Hosts, &e.Hosts),
		r.option(netopt.NoGateway, &noGateway))
	e.NoGateway = n.Mesh && noGateway != ""
	_, e.NoGroups = r.Options[netopt.NoGroups]
	return e, err
}

// option reads an option of the endpoint into v. A missing option changes nothing.
func (r endpointRequest) option(name string, v *string) error {
	raw, ok := r.Options[name]
	if !ok {
		return nil
	}
	if err := json.Unmarshal(raw, v); err != nil {
		return fmt.Errorf("option %s: %w", name, err)
	}
	return nil
}

func (r endpointRequest) attachment(n network) (overlay.Attachment, error) {
	a := overlay.Attachment{ID: r.EndpointID, NetworkID: n.NetworkID, VNI: n.VNI, Mesh: n.Mesh, Internal: n.Internal}
	if r.Interface == nil {
		r.Interface = &endpointInterface{}
	}
	for _, s := range []string{r.Interface.Address, r.Interface.AddressIPv6} {
		if s == "" || n.NoIPv4 && s == r.Interface.Address {
			continue
		}
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return a, fmt.Errorf("address of the endpoint: %w", err)
		}
		a.Addrs = append(a.Addrs, p)
	}
	if len(a.Addrs) == 0 {
		return a, errors.New("the endpoint has no address")
	}
	a.MAC = r.Interface.MacAddress
	if a.MAC == "" {
		a.MAC = overlay.MACFor(a.Addrs[0].Addr())
	}
	return a, r.option(netopt.Task, &a.TaskID)
}

// endpoint is a container's interface, with options that only this package needs.
type endpoint struct {
	overlay.Attachment
	// Interface is the prefix of the interface's name in the container, or empty for defaultInterface.
	Interface string `json:",omitempty"`
	// InterfaceName is the name that the user has chosen instead, if any.
	InterfaceName string `json:",omitempty"`
	// Hosts is the path of the container's hosts file, from which the interface's addresses are removed.
	Hosts string `json:",omitempty"`
	// Sandbox is the path of the container's network namespace, or empty if it is not known.
	Sandbox string `json:",omitempty"`
	// Groups says that the interface is the container's default for multicast and broadcast. NoGroups says that it must not be.
	Groups, NoGroups bool `json:",omitempty"`
}

// prefix returns the prefix of the interface's name in the container.
func (e endpoint) prefix() string {
	if prefix, ok := netopt.PrefixFor(e.InterfaceName); ok {
		return prefix
	}
	return cmp.Or(e.Interface, defaultInterface)
}
