package devices

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdh"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/wellknown"
)

// validName matches one label of a DNS name.
var validName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// adder has what the first device needs for its gateway.
type adder struct {
	node  member.Node
	ports spec.NodePorts
}

// addition is one request for a new device.
type addition struct {
	devicesapi.AddDevice
	adder
	user     access.User
	endpoint gatewayAddr
	device   store.Device
	out      devicesapi.AddedDevice
}

func (h adder) add(r member.Request, req devicesapi.AddDevice) (_ devicesapi.AddedDevice, err error) {
	ctx, c := r.Context(), r.Control
	a := addition{AddDevice: req, adder: h, user: access.UserOf(ctx)}
	if err := a.parse(ctx); err != nil {
		return a.out, err
	}
	if err := store.Transact(ctx, c.Store(), c, a.store); err != nil {
		return a.out, err
	}
	r.Writer.Header().Set(audit.Object, a.Name)
	a.out.Device, err = awaitEntry(ctx, c, &a.device)
	if err != nil { // nobody gets its file
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), admitTime)
		defer cancel()
		err = errors.Join(err, store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
			tx.RemoveDevices(func(d *store.Device) bool { return d.ID == a.device.ID })
			return nil
		}))
	}
	return a.out, err
}

func (a *addition) parse(ctx context.Context) (err error) {
	set := func(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
	a.device.Device = protocol.Device{ID: store.NewID(), Name: a.Name, Stacks: set(a.Stacks), Networks: set(a.Networks), Inbound: a.Inbound}
	switch count := len(a.Stacks) + len(a.Networks); {
	case !validName.MatchString(a.Name):
		return fault.Invalid("invalid name %.80q: use up to 63 lower-case letters, digits and inner hyphens", a.Name)
	case count == 0 || count > limits.DeviceScopes:
		return fault.Invalid("say what the device may reach: pass --stack or --network, at most %d times", limits.DeviceScopes)
	}
	if a.device.PublicKey, err = parseKey(a.PublicKey); err != nil {
		return fault.Invalid("invalid public key: it is the 44 characters that \"wg pubkey\" prints")
	}
	if a.endpoint, err = parseEndpoint(a.Endpoint); err != nil {
		return err
	}
	if err = scope.Device(a.user, &a.device); err == nil {
		a.endpoint.resolve(ctx)
	}
	return err
}

// parseKey also refuses the points of low order, with which no handshake is secret.
func parseKey(text string) ([]byte, error) {
	raw, invalid := base64.StdEncoding.DecodeString(text)
	public, err := ecdh.X25519().NewPublicKey(raw)
	if err = cmp.Or(invalid, err); err == nil {
		private, _ := ecdh.X25519().GenerateKey(nil) // the system's randomness cannot fail
		_, err = private.ECDH(public)
	}
	return raw, err
}

func (a *addition) store(tx *store.Tx) error {
	a.out.Warnings = nil
	if err := cmp.Or(supported(tx.View), bind(tx.View, &a.device, a.user, a.Life), a.checkScopes(tx.View)); err != nil {
		return err
	}
	g, err := a.gateway(tx)
	if err != nil {
		return err
	}
	private, err := ecdh.X25519().NewPrivateKey(g.PrivateKey)
	if err != nil {
		return err
	}
	public := private.PublicKey().Bytes()
	if bytes.Equal(public, a.device.PublicKey) {
		return fault.Invalid("that is the public key of the gateway, and not of the device")
	}
	if err := a.allocate(tx.Devices(), &g); err != nil {
		return err
	}
	if tx.Create(new(a.device)); tx.Gateway() == nil {
		tx.Create(&g)
	} else {
		tx.Update(&g)
	}
	a.out.GatewayKey, a.out.Range, a.out.DNS = base64.StdEncoding.EncodeToString(public), g.Range.Prefix, g.Range.Node()
	a.out.Endpoint = net.JoinHostPort(cmp.Or(a.endpoint.host, g.Host), fmt.Sprint(g.Port))
	return nil
}

// supported returns an error if a node lacks eBPF, which devices need.
func supported(v *store.View) error {
	for _, n := range v.Nodes() {
		if !n.Supports(capability.EBPF) {
			return fault.Invalid("devices need the eBPF data path and load balancer on all nodes, and node %s has another", n.Hostname())
		}
	}
	return nil
}

// checkScopes refuses what does not exist, since a name with a typo could later mean something else. It warns of policies.
func (a *addition) checkScopes(v *store.View) error {
	for _, name := range a.Networks {
		if n := v.NetworkByName(name); n == nil || n.Spec.Name != name {
			return fault.NotFound("network", name)
		} else if n.Spec.Ingress || n.NodeLocal() || !n.IPv4Enabled() {
			return fault.Invalid("devices cannot reach %s: name an overlay network of your own that has IPv4", name)
		}
	}
	for _, name := range a.Stacks {
		if len(v.ServicesOf(name)) == 0 {
			return fault.NotFound("stack", name)
		}
	}
	const named = 5
	self := policy.Peer{Kind: policy.Device, Name: a.Name}
	var closed []string
	for _, s := range v.Services() {
		reached := slices.ContainsFunc(s.Active().TaskTemplate.Networks, func(c swarm.NetworkAttachmentConfig) bool {
			return v.Network(c.Target) != nil && a.device.Reaches(s.Stack(), v.Network(c.Target).Spec.Name)
		})
		if !reached {
			continue
		}
		p := netpolicy.Service(s).Policy(v)
		admits := func(r policy.Rule) bool { return r.Peer == self || r.Peer.Kind == policy.Any }
		if p.From.Closed && !p.Audit && !slices.ContainsFunc(p.From.Rules, admits) {
			closed = append(closed, s.Spec.Name)
		}
	}
	if slices.Sort(closed); closed != nil {
		a.warn("network policy keeps it from %s: add %s to their label %s", phrase.Some(closed, named), self, label.AllowFrom)
	}
	return nil
}

func (a *addition) warn(format string, args ...any) {
	a.out.Warnings = append(a.out.Warnings, fmt.Sprintf(format, args...))
}

// allocate gives the device the next free address, unless it conflicts with the others.
func (a *addition) allocate(others []*store.Device, g *store.Gateway) error {
	taken, own := map[netip.Addr]bool{}, 0
	for _, d := range others {
		switch taken[d.Addr] = true; {
		case d.Name == a.Name:
			return fault.New(http.StatusConflict, `device %s exists: for a new file, run "meshctl device rm %[1]s" first`, a.Name)
		case bytes.Equal(d.PublicKey, a.device.PublicKey):
			return fault.New(http.StatusConflict, "another device has this public key")
		case d.User == a.user.Name:
			own++
		}
	}
	if len(others) >= limits.Devices || a.user.Restricted() && own >= limits.UserDevices {
		return fault.Invalid("a cluster has at most %d devices, and a deployer %d: remove some", limits.Devices, limits.UserDevices)
	}
	for {
		g.Last = max((g.Last+1)%wellknown.FirstAlias, wellknown.FirstDevice)
		if a.device.Addr = g.Range.At(g.Last); !taken[a.device.Addr] {
			return nil
		}
	}
}
