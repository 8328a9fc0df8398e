package enforce

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// Overlay has the interfaces of containers. It is implemented by overlay.Overlay.
type Overlay interface {
	Attach(overlay.Attachment) (peerName string, err error)
	Detach(id string) error
	Attachments() []overlay.Attachment
	Namespace(vni uint32, addr netip.Addr) (*os.File, error)
}

// withdrawnFor is how long after the removal of a task an overloaded engine may still start its container.
const withdrawnFor = time.Hour

// Attach is like Overlay.Attach, but fails if the container would run without its rules.
func (e *Enforcer) Attach(a overlay.Attachment) (peerName string, err error) {
	if peerName, err = e.cfg.Overlay.Attach(a); err != nil { // first, so that a concurrent Set keeps the rules for this interface
		return "", err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.admit(a); err != nil {
		return "", errors.Join(fmt.Errorf("network policy is not in force: %w", err), e.cfg.Overlay.Detach(a.ID))
	}
	return peerName, nil
}

func (e *Enforcer) admit(a overlay.Attachment) error {
	if !e.loaded {
		return cmp.Or(e.setErr, errors.New("this node has lost its rules, and waits for a manager"))
	}
	own := addressesOf(a)
	for address, w := range locals(*e.wanted) {
		enforced := w.Policy.Closed() && !w.Policy.Audit || len(e.wanted.Restricted) > 0
		if enforced && slices.Contains(own, address) && e.Supported() != nil {
			return e.Supported()
		}
	}
	if slices.ContainsFunc(own, func(a policy.Address) bool { return time.Since(e.withdrawn[a]) < withdrawnFor }) {
		return errors.New("the managers have removed the container's task")
	}
	return e.release() // the interface may have replaced one with the same address
}

// Detach is like Overlay.Detach, and removes the rules that only this interface has needed.
func (e *Enforcer) Detach(id string) error {
	if err := e.cfg.Overlay.Detach(id); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	_ = e.release() // runWhileActive retries and reports it
	return nil
}

// Namespace calls Overlay.Namespace.
func (e *Enforcer) Namespace(vni uint32, addr netip.Addr) (*os.File, error) {
	return e.cfg.Overlay.Namespace(vni, addr)
}

// release removes lingering containers whose interfaces are gone, and retries a change that has failed.
func (e *Enforcer) release() error {
	if !e.lingering && e.setErr == nil {
		return nil
	}
	return cmp.Or(e.apply(), e.settle())
}

func addressesOf(a overlay.Attachment) []policy.Address {
	var out []policy.Address
	for _, p := range a.Addrs {
		out = append(out, policy.Address{VNI: a.VNI, Addr: p.Addr(), Task: a.TaskID, Local: true})
	}
	return out
}

// complete adds to a state what the managers have forgotten. A local container keeps its addresses for as long as it has its interfaces.
func (e *Enforcer) complete(s policy.State) policy.State {
	old := e.Index().State
	if !e.loaded {
		old = e.restored
	}
	s = withRemovedServices(old, s)
	gone := missing(old, s)
	e.withdraw(old, s, gone)
	lingering := e.attached(gone)
	e.lingering = len(lingering) > 0
	if len(lingering) == 0 {
		return s
	}
	if s.IngressVNI == 0 { // the node has left its swarm
		s.IngressVNI, s.Gateways, s.Nodes, s.Restricted = old.IngressVNI, old.Gateways, old.Nodes, old.Restricted
		s.VisitorPorts, s.VisitorPortsAt = old.VisitorPorts, old.VisitorPortsAt
	}
	for i, w := range s.Workloads {
		s.Workloads[i] = without(w, func(a policy.Address) bool { return lingering[placeOf(a)] })
	}
	for a, was := range locals(old) {
		if !lingering[placeOf(a)] {
			continue
		}
		if w, i := find(s, was.ID); w != nil {
			s.Workloads[i] = withAddresses(w, append(slices.Clip(w.Addresses), a))
		} else {
			s.Workloads = slices.Insert(s.Workloads, i, withAddresses(was, []policy.Address{a}))
		}
	}
	return s
}

// withRemovedServices returns a copy of a state in which the tasks of removed services have their old rights, or else are unknown.
func withRemovedServices(old, s policy.State) policy.State {
	all := s.Workloads
	s.Workloads = make([]*policy.Workload, 0, len(all))
	for _, w := range all {
		if w.Kind != "" {
			s.Workloads = append(s.Workloads, w)
		} else if was, _ := find(old, w.ID); was != nil {
			s.Workloads = append(s.Workloads, withAddresses(was, w.Addresses))
		}
	}
	return s
}

// missing returns the local addresses that old has and next does not.
func missing(old, next policy.State) map[policy.Address]*policy.Workload {
	out := maps.Collect(locals(old))
	for a := range locals(next) {
		delete(out, a)
	}
	return out
}

// attached returns those of some addresses whose task has an interface with them.
func (e *Enforcer) attached(addresses map[policy.Address]*policy.Workload) map[place]bool {
	if len(addresses) == 0 {
		return nil
	}
	attachments := e.cfg.Overlay.Attachments()
	var existing []policy.Address
	for _, a := range attachments {
		existing = append(existing, addressesOf(a)...)
	}
	out := map[place]bool{}
	for a := range addresses {
		if attachments == nil || slices.Contains(existing, a) { // nil means that they could not be listed
			out[placeOf(a)] = true
		}
	}
	return out
}

// withdraw updates e.withdrawn for a change of the state.
func (e *Enforcer) withdraw(old, next policy.State, gone map[policy.Address]*policy.Workload) {
	maps.DeleteFunc(e.withdrawn, func(_ policy.Address, since time.Time) bool { return time.Since(since) > withdrawnFor })
	for a := range locals(next) {
		delete(e.withdrawn, a)
	}
	for a, w := range gone {
		if limited(old, w) {
			e.withdrawn[a] = time.Now()
		}
	}
}
