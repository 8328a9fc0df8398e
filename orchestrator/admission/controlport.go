package admission

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// CheckControlPort returns an error if a service publishes the port of addr (host:port), where a new manager would listen, or would
// publish it after an automatic rollback. The other managers would connect to the service instead, and could lose their quorum.
func CheckControlPort(v *store.View, addr string) error {
	_, text, err := net.SplitHostPort(addr)
	if err != nil {
		return nil //nolint:nilerr // others cannot connect to the address either
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return nil //nolint:nilerr // as above
	}
	taken := func(p swarm.PortConfig) bool {
		return p.PublishedPort == uint32(port) && cmp.Or(p.Protocol, network.TCP) == network.TCP
	}
	for _, s := range v.Services() {
		if slices.ContainsFunc(s.PossiblePorts(), taken) {
			return rpc.Errorf(errdefs.ErrInvalidArgument,
				"service %s publishes port %d, so managers cannot listen on it: choose another port with --listen-addr", s.Spec.Name, port)
		}
	}
	return nil
}

// checkControlPort is CheckControlPort for the present state.
func (s *Server) checkControlPort(addr string) (err error) {
	s.cfg.Store.View(func(v *store.View) { err = CheckControlPort(v, addr) })
	return err
}
