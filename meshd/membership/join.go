package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// begin locks for a request that is valid only in a swarm (inSwarm), or only outside of one.
func (m *Membership) begin(inSwarm bool) (release func(), err error) {
	if release, err = m.lock.request(m.ctx); err != nil {
		return nil, err
	}
	n, failure := m.state()
	switch in := n != nil || failure != nil; { // after a failure, the state on disk still belongs to a swarm
	case in && !inSwarm:
		err = errInSwarm
	case !in && inSwarm:
		err = ErrNotInSwarm
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// Join implements api.Node.
func (m *Membership) Join(ctx context.Context, r swarm.JoinRequest) error {
	release, err := m.begin(false)
	if err != nil {
		return err
	}
	defer release()
	if len(r.RemoteAddrs) == 0 {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "at least 1 RemoteAddr is required to join")
	}
	token, err := certs.ParseToken(r.JoinToken)
	if err != nil {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "%v", err)
	}
	rec, err := node.Addresses(m.cfg.Ports.Control, r.ListenAddr, r.AdvertiseAddr, r.DataPathAddr)
	if err != nil && r.AdvertiseAddr == "" {
		// The machine has several addresses. As in Docker, it advertises the one that it uses to connect to managers.
		if source, ok := machine.SourceTowards(ctx, r.RemoteAddrs, m.cfg.Ports.Control); ok {
			rec, err = node.Addresses(m.cfg.Ports.Control, r.ListenAddr, source.String(), r.DataPathAddr)
		}
	}
	if err != nil {
		return err
	}
	desc, err := m.cfg.Engine.Describe(ctx)
	if err != nil {
		return fmt.Errorf("get the machine's description from the Docker Engine: %w", err)
	}
	if err := m.checkEngine(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, node.StartTimeout)
	defer cancel()
	m.openFirewallTo(ctx, r.RemoteAddrs)
	in, via, err := joinAny(ctx, r.RemoteAddrs, m.cfg.Ports.Control, token, admission.Candidate{
		Token: r.JoinToken, Description: desc, Availability: r.Availability,
		Addr: rec.AdvertiseAddr.String(), DataAddr: rec.DataAddr, Unreached: m.cfg.ReachesPeer != nil,
	})
	if err != nil {
		m.cfg.Firewall.Leave()
		return m.explainFirewall(ctx, r.RemoteAddrs, m.explainPort(r.RemoteAddrs, err))
	}
	rec.NodeID, rec.ClusterID, rec.Managers, rec.DataPathPort = in.NodeID, in.ClusterID, in.Managers, in.DataPathPort
	rec.GossipPort, rec.WireGuardPort, rec.Hardware = in.GossipPort, in.WireGuardPort, m.cfg.HardwareID
	k, err := certs.Create(m.cfg.Dir.Certificates(), in.KeyPEM, in.CertPEM, in.RootPEM)
	if err != nil {
		m.cfg.Firewall.Leave()
		return fmt.Errorf("save the node's certificate: %w", err)
	}
	rec.Unreached = m.cfg.ReachesPeer != nil
	return m.startJoined(ctx, rec, k, in, via)
}

// startJoined starts a node that the manager at via has accepted. If that fails, it removes the node from the swarm again.
func (m *Membership) startJoined(ctx context.Context, rec node.Record, k *certs.Keeper, in admission.Joined, via string) error {
	managers := append([]swarm.Peer{{Addr: via}}, in.Managers...)
	withdraw := func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), node.StartTimeout/4) // the join may have used up its time
		defer cancel()
		if err := node.Withdraw(ctx, k, managers); err != nil {
			m.log.Warn(`swarm still lists this node although joining failed; remove it with "docker node rm"`, "node", rec.NodeID, "error", err)
		}
	}
	m.cfg.Firewall.Join(rec.Ports(m.cfg.Ports), managers) // openJoined calls the other managers
	n, err := m.openJoined(ctx, rec, k, in, via)
	if err != nil {
		withdraw()
		return errors.Join(err, m.forget())
	}
	rec = n.Record()
	m.start(n)
	err = n.Enter(ctx, in.Managers)
	if err == nil {
		err = n.Save()
	}
	warnings := addressWarnings(rec, in.From)
	if err != nil {
		for _, w := range warnings {
			err = fmt.Errorf("%w; %s", err, w)
		}
		withdraw()
		return errors.Join(err, m.drop(n))
	}
	if !n.AwaitPeer(ctx) {
		warnings = append(warnings, fmt.Sprintf("this node gets no tasks on overlay networks until it reaches another node through "+
			"WireGuard; open the UDP ports %d and %d in the firewalls of the network", n.Ports().WireGuard, n.Ports().WireGuard+1))
	}
	m.cfg.Dataplane.WarnOfRoutes(in.Networks)
	m.log.Info("joined swarm", "cluster", rec.ClusterID, "node", rec.NodeID, "address", rec.AdvertiseAddr, "nat", rec.NAT)
	m.warn(append(portWarnings(rec, n.Ports()), warnings...))
	return nil
}

// openFirewallTo lets this machine call managers, in case its firewall drops outgoing connections by default.
func (m *Membership) openFirewallTo(ctx context.Context, managers []string) {
	var peers []swarm.Peer
	for _, manager := range managers {
		host, port, _ := machine.SplitPort(manager, m.cfg.Ports.Control) // joinAny reports both errors
		addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		for _, a := range addrs {
			peers = append(peers, swarm.Peer{Addr: netip.AddrPortFrom(a.Unmap(), port).String()})
		}
	}
	m.cfg.Firewall.Join(m.cfg.Ports, peers)
}

// openJoined opens a node that the manager at via has accepted, unless it could not work in that swarm.
func (m *Membership) openJoined(
	ctx context.Context, rec node.Record, k *certs.Keeper, in admission.Joined, via string,
) (*node.Node, error) {
	if err := checkPorts(rec.DataAddr, rec.Ports(m.cfg.Ports)); err != nil {
		return nil, err
	}
	if err := checkManagers(ctx, k, rec.Managers, via); err != nil {
		return nil, err
	}
	if in.From != rec.DataAddr || len(rec.Foreign()) > 0 {
		located, from, err := node.Locate(ctx, rec, k, via)
		if err != nil {
			return nil, err
		}
		if located.NAT == protocol.NATOutbound && k.Identity().Role == certs.RoleManager {
			return nil, rpc.Errorf(errdefs.ErrFailedPrecondition, "this node cannot be a manager: %s", protocol.ExplainOutbound(rec.DataAddr, from))
		}
		rec = located
	}
	n, err := node.Open(m.cfg.Config, rec, k, nil)
	return n, machine.ExplainPortInUse(err, otherControlPort)
}

// explainPort adds the likely reason to err if the user gave the control port of Docker's swarm, beside which meshd has another one.
func (m *Membership) explainPort(managers []string, err error) error {
	docker := ports.Default().Control
	for _, addr := range managers {
		if _, port, serr := machine.SplitPort(addr, m.cfg.Ports.Control); serr == nil && port == docker && m.cfg.Ports.Control != docker {
			return fmt.Errorf("%w. Port %d is that of the Docker swarm; meshd beside it has port %d", err, docker, m.cfg.Ports.Control)
		}
	}
	return err
}

// explainFirewall adds to err how to open the firewall of a manager that does not answer.
func (m *Membership) explainFirewall(ctx context.Context, managers []string, err error) error {
	if !errors.Is(err, rpc.ErrNotSent) && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	source, ok := machine.SourceTowards(context.WithoutCancel(ctx), managers, m.cfg.Ports.Control)
	if !ok {
		return err
	}
	return fmt.Errorf("%w. Check the address and the port. If the manager has a firewall, run there first: meshctl node allow %s "+
		"(or this machine's public address, if it is behind NAT)", err, source)
}

// joinAny sends the request to join to each manager until one accepts it, and returns that manager's address. It returns the last error
// if none does.
func joinAny(ctx context.Context, addrs []string, defaultPort uint16, token certs.Token, c admission.Candidate) (admission.Joined, string, error) {
	var joined admission.Joined
	err := errors.New("no manager address given")
	for _, addr := range addrs {
		host, port, serr := machine.SplitPort(addr, defaultPort)
		if serr != nil {
			return joined, "", serr
		}
		ip, perr := netip.ParseAddr(host)
		target := addr
		if perr == nil {
			target = netip.AddrPortFrom(ip, port).String()
		}
		if joined, err = admission.Join(ctx, target, token, c); err == nil {
			return joined, target, nil
		}
	}
	return joined, "", err
}
