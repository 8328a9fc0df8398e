package devices

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/wellknown"
)

// hostName matches DNS names. A last label of digits is a mistyped address.
var hostName = regexp.MustCompile(`^([a-zA-Z0-9]([\w-]{0,61}[a-zA-Z0-9])?\.)*[a-zA-Z]([\w-]{0,61}[a-zA-Z0-9])?\.?$`)

// gatewayAddr is what a device calls. Its parts are zero unless the user has given them.
type gatewayAddr struct {
	host  string
	port  uint16
	addrs []netip.Addr
}

func parseEndpoint(text string) (gatewayAddr, error) {
	const longest = 253
	e, valid := gatewayAddr{host: text}, true
	if host, port, err := net.SplitHostPort(text); err == nil {
		number, err := strconv.ParseUint(port, 10, 16)
		e.host, e.port, valid = host, uint16(number), err == nil && number > 0
	}
	addr, _ := netip.ParseAddr(e.host)
	if text == "" || valid && (addr.IsGlobalUnicast() && addr.Zone() == "" || len(e.host) <= longest && hostName.MatchString(e.host)) {
		return e, nil
	}
	return e, fault.Invalid("invalid endpoint %.80q: use the address or the DNS name at which devices reach the cluster, and :PORT if needed",
		text)
}

func (e *gatewayAddr) resolve(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	e.addrs, _ = net.DefaultResolver.LookupNetIP(ctx, "ip", e.host) // the name may exist only for devices
}

// leadsTo returns the floating addresses and the IDs of the nodes that the endpoint is known to stand for.
func (e *gatewayAddr) leadsTo(v *store.View) (entries []string) {
	for _, a := range e.addrs {
		if a = a.Unmap(); v.Address(a) != nil {
			entries = append(entries, a.String())
		}
		for _, n := range v.Nodes() {
			if n.Status.State != swarm.NodeStateDown && (n.DataAddr == a || n.Status.Addr == a.String()) {
				entries = append(entries, n.ID)
			}
		}
	}
	slices.Sort(entries)
	return slices.Compact(entries)
}

// entryNamed returns the stored form of a node or a floating address.
func entryNamed(v *store.View, ref string) (string, error) {
	if a, err := netip.ParseAddr(ref); err == nil {
		if v.Address(a) == nil {
			return "", fault.NotFound("floating address", ref)
		}
		return a.String(), nil
	}
	n, err := lookup.Node(v, ref)
	if err != nil {
		return "", err
	}
	return n.ID, nil
}

func nameOf(v *store.View, entry string) string {
	if n := v.Node(entry); n != nil {
		return "node " + n.Hostname()
	}
	return entry
}

// gateway returns the gateway for a new device, and an error if the request contradicts it.
func (a *addition) gateway(tx *store.Tx) (g store.Gateway, err error) {
	known, entry := a.endpoint.leadsTo(tx.View), ""
	if a.Entry != "" {
		if entry, err = entryNamed(tx.View, a.Entry); err != nil {
			return g, err
		}
	}
	if tx.Gateway() != nil {
		g = *tx.Gateway()
	} else {
		g, err = a.firstGateway(tx, cmp.Or(entry, cmp.Or(known...), a.node.Status().NodeID))
		if err != nil {
			return g, err
		}
	}
	switch at := nameOf(tx.View, g.Entry); {
	case cmp.Or(a.endpoint.port, g.Port) != g.Port, cmp.Or(a.Range, g.Range.Prefix) != g.Range.Prefix:
		return g, fault.Invalid("all devices have the port %d and the range %s of the first one", g.Port, g.Range)
	case cmp.Or(entry, g.Entry) != g.Entry:
		return g, fault.Invalid(`all devices enter at %s; "meshctl device entry" changes that`, at)
	case entry != "":
	case len(known) > 1:
		return g, fault.Invalid("%s leads to several nodes, and devices enter at one: name that one, or a floating address", a.endpoint.host)
	case len(known) == 1 && known[0] != g.Entry:
		return g, fault.Invalid(`the endpoint %s leads to %s, but all devices enter at %s; "meshctl device entry" changes that`, a.endpoint.host,
			nameOf(tx.View, known[0]), at)
	case len(a.endpoint.addrs) == 0 && a.endpoint.host != "":
		a.warn("the manager cannot resolve %s, which must lead to %s; after a typo, remove the device and add it again", a.endpoint.host, at)
	case len(known) == 0 && a.endpoint.host != "":
		a.warn(`no node is known to have %s, so make sure that it leads to %s, or name the right one with "meshctl device entry"`,
			a.endpoint.host, at)
	}
	return g, nil
}

func (a *addition) firstGateway(tx *store.Tx, entry string) (g store.Gateway, err error) {
	if err := a.user.Require(access.Administer, "the first device, which opens a port,"); err != nil {
		return g, err
	}
	if a.endpoint.host == "" {
		return g, fault.Invalid("the first device needs --endpoint: the address or the DNS name at which devices reach the cluster")
	}
	key, _ := ecdh.X25519().GenerateKey(nil) // the system's randomness cannot fail
	g.Host, g.Port, g.Entry, g.PrivateKey = a.endpoint.host, cmp.Or(a.endpoint.port, wellknown.VPNPort), entry, key.Bytes()
	g.PrivateKey[0], g.PrivateKey[31] = g.PrivateKey[0]&248, g.PrivateKey[31]&127|64 // as WireGuard reads it back (RFC 7748, 5)
	if err := spec.CheckDevicePort(tx.View, uint32(g.Port), a.ports); err != nil {
		return g, fmt.Errorf("%w; choose another with --endpoint HOST:PORT", err)
	}
	used := allocator.UsedRanges(tx)
	for _, addr := range a.endpoint.addrs {
		used = append(used, netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen()))
	}
	g.Range.Prefix, err = freeRange(a.Range, used)
	a.warn("UDP port %d of %s is now open for all addresses, until the last device is removed", g.Port, nameOf(tx.View, entry))
	return g, err
}

// freeRange returns the chosen range, or a random one, so that a laptop can be a device of two clusters.
func freeRange(chosen netip.Prefix, used []netip.Prefix) (netip.Prefix, error) {
	const first, count, perByte = 144, 64, 4 // 10.144.0.0 to 10.207.255.255, far from home routers and our own subnets
	if chosen.IsValid() {
		if !chosen.Addr().Is4() || !chosen.Addr().IsGlobalUnicast() || chosen.Bits() != wellknown.VPNBits || chosen != chosen.Masked() {
			return chosen, fault.Invalid("the range must be like 10.160.0.0/%d, with that length", wellknown.VPNBits)
		}
		if i := slices.IndexFunc(used, chosen.Overlaps); i >= 0 {
			return chosen, fault.Invalid("the range overlaps %s, which the cluster uses", used[i])
		}
		return chosen, nil
	}
	for _, i := range rand.Perm(count * perByte) {
		p := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(first + i/perByte), byte(i % perByte * 256 / perByte)}), wellknown.VPNBits)
		if !slices.ContainsFunc(used, p.Overlaps) {
			return p, nil
		}
	}
	return chosen, fault.Invalid("found no free range for devices: choose one with --range")
}

func moveEntry(r member.Request, req devicesapi.DeviceEntry) (endpoint.None, error) {
	var current []*store.Device
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) (err error) {
		if tx.Gateway() == nil {
			return fault.Invalid("there are no devices yet, so there is no entry to change")
		}
		current = slices.DeleteFunc(tx.Devices(), func(d *store.Device) bool { return time.Until(d.Expires) < admitTime })
		g := *tx.Gateway()
		g.Entry, err = entryNamed(tx.View, req.Entry)
		tx.Update(&g)
		return cmp.Or(err, supported(tx.View))
	})
	if err == nil && len(current) > 0 {
		if _, err := awaitEntry(r.Context(), r.Control, current[0]); err != nil {
			return endpoint.None{}, fmt.Errorf("the change is stored, but %w", err)
		}
	}
	return endpoint.None{}, err
}
