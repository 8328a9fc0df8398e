package enforce

import (
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// Sockets are those of one container. It is implemented by sockdiag.Conn.
type Sockets interface {
	Sockets() ([]sockdiag.Socket, error)
	Destroy(sockdiag.Socket) error
	Close()
}

func kernelSockets(o Overlay) func(policy.Address) (Sockets, error) {
	return func(a policy.Address) (Sockets, error) {
		ns, err := o.Namespace(a.VNI, a.Addr)
		if ns == nil {
			return nil, err
		}
		defer ns.Close()
		var conn *sockdiag.Conn
		if err := link.InContainer(ns, func() (err error) { conn, err = sockdiag.Open(); return err }); err != nil {
			return nil, err
		}
		return conn, nil
	}
}

// container is the addresses of a local task.
type container []policy.Address

func containers(s policy.State) map[string]container {
	out := map[string]container{}
	for a := range locals(s) {
		out[a.Task] = append(out[a.Task], a)
	}
	return out
}

// network returns the VNI of one of the container's addresses, or zero.
func (c container) network(addr netip.Addr) uint32 {
	if i := slices.IndexFunc(c, func(a policy.Address) bool { return a.Addr == addr }); i >= 0 {
		return c[i].VNI
	}
	return 0
}

// eachSocket calls visit for each socket whose packets pass the filter, with the connections that they may belong to. It only logs errors,
// so that no container can keep a policy from coming into force. The filter refuses what it does not track.
func (e *Enforcer) eachSocket(x *policy.Index, c container, visit func(Sockets, sockdiag.Socket, []policy.Connection)) {
	var sockets Sockets
	var all []sockdiag.Socket
	var err error
	for i := 0; i < len(c) && sockets == nil; i++ {
		sockets, err = e.cfg.Sockets(c[i])
	}
	if sockets != nil {
		defer sockets.Close()
		all, err = sockets.Sockets()
	}
	if err != nil {
		e.cfg.Logger.Warn("cannot list the open connections of a container", "task", c[0].Task, "error", err)
	}
	servers := serversOf(all)
	for _, s := range all {
		vni, remote := c.network(s.Local.Addr()), s.Remote.Addr()
		if vni == 0 || s.Remote.Port() == 0 || remote.IsLoopback() || c.network(remote) != 0 {
			continue
		}
		conn := policy.Connection{VNI: vni, Protocol: policy.Protocol(s.Protocol), Source: s.Local, Destination: s.Remote}
		if servers.accepted(s) {
			conn = reverse(conn)
		}
		visit(sockets, s, e.translations(x, conn))
	}
}

// servers are the TCP ports on which a container waits for clients.
type servers map[uint16]bool

func serversOf(all []sockdiag.Socket) servers {
	out := servers{}
	for _, s := range all {
		if isTCP(s) && s.Remote.Port() == 0 && !s.Local.Addr().IsLoopback() {
			out[s.Local.Port()] = true
		}
	}
	return out
}

func isTCP(s sockdiag.Socket) bool { return policy.Protocol(s.Protocol) == policy.TCP }

// firstEphemeral is the lowest port that Linux gives to clients by default.
const firstEphemeral = 32768

// accepted reports whether the other end has opened a connection, which the kernel does not remember. A server that is shutting down has
// closed its listener. Only a handshake proves that there is another end. Without one, a container could invent a client to send to.
func (v servers) accepted(s sockdiag.Socket) bool {
	if !isTCP(s) || s.Connecting {
		return false
	}
	return v[s.Local.Port()] || s.Local.Port() < firstEphemeral && s.Remote.Port() >= firstEphemeral
}

func reverse(c policy.Connection) policy.Connection {
	c.Source, c.Destination, c.Inbound = c.Destination, c.Source, !c.Inbound
	return c
}

// translations returns what the filter may see of a socket's connection.
func (e *Enforcer) translations(x *policy.Index, c policy.Connection) []policy.Connection {
	out := []policy.Connection{c}
	vip := policy.Address{VNI: c.VNI, Addr: c.Destination.Addr()}
	if w := x.Owner(vip.VNI, vip.Addr); e.cfg.BalancedInside && w != nil && slices.Contains(w.Addresses, vip) {
		for _, a := range w.Addresses {
			if a.VNI == vip.VNI && a.Task != "" && a.Addr.Is4() == vip.Addr.Is4() {
				c.Destination = netip.AddrPortFrom(a.Addr, c.Destination.Port())
				out = append(out, c)
			}
		}
	}
	return out
}

// adopt has the filter track those open connections under a policy that keep accepts.
func (e *Enforcer) adopt(x *policy.Index, keep func(policy.Connection) bool) {
	tracked, _ := e.cfg.Filter.Connections() // Track leaves them alone, too, but the filter knows their direction better
	known := setOf(tracked)
	isKnown := func(c policy.Connection) bool { return known[c] || known[reverse(c)] }
	for task, c := range containers(x.State) {
		var found []policy.Connection
		e.eachSocket(x, c, func(_ Sockets, _ sockdiag.Socket, conns []policy.Connection) {
			if !slices.ContainsFunc(conns, isKnown) && underPolicy(x, conns[0]) && keep(conns[0]) {
				found = append(found, conns...)
			}
		})
		if len(found) == 0 {
			continue
		}
		if err := e.cfg.Filter.Track(found); err != nil {
			e.cfg.Logger.Warn("cannot keep all open connections of a container", "task", task, "error", err)
		}
	}
}

func underPolicy(x *policy.Index, c policy.Connection) bool {
	from, to := x.Ends(c)
	return from.Workload != nil && limited(x.State, from.Workload) || to.Workload != nil && limited(x.State, to.Workload)
}

// destroy resets the TCP sockets of connections, so that idle ones end too, and returns an event for each. Where the kernel cannot do that,
// a socket is reset when it sends again.
func (e *Enforcer) destroy(x *policy.Index, conns []policy.Connection) (events []policy.Event) {
	forbidden, concerned := setOf(conns), map[place]bool{}
	for _, c := range conns {
		if c.Inbound {
			c = reverse(c)
		}
		if c.Protocol == policy.TCP {
			concerned[place{c.VNI, c.Source.Addr()}] = true
		}
	}
	for task, c := range containers(x.State) {
		if !slices.ContainsFunc(c, func(a policy.Address) bool { return concerned[placeOf(a)] }) {
			continue
		}
		e.eachSocket(x, c, func(sockets Sockets, s sockdiag.Socket, conns []policy.Connection) {
			conns = append(conns, reverse(conns[0]))
			i := slices.IndexFunc(conns, func(c policy.Connection) bool { return forbidden[c] && c.Protocol == policy.TCP })
			if i < 0 {
				return
			}
			events = append(events, policy.Event{Connection: withoutSourcePort(conns[i]), Refused: true, Count: 1})
			if err := sockets.Destroy(s); err != nil {
				e.cfg.Logger.Debug("cannot reset a forbidden connection", "task", task, "error", err)
			}
		})
	}
	return events
}

func setOf(conns []policy.Connection) map[policy.Connection]bool {
	out := make(map[policy.Connection]bool, len(conns))
	for _, c := range conns {
		out[c] = true
	}
	return out
}
