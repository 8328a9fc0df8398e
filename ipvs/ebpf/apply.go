package ebpf

import (
	"errors"
	"fmt"
	"slices"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/ipvs"
)

// apply writes a normalized state to the maps. After an error it continues with the other changes. The maps
// must be read again then.
func (t *table) apply(want ipvs.State) error {
	plan := ipvs.Diff(t.state, want)
	var errs []error
	note := func(what any, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%v: %w", what, err))
		}
	}
	noteOn := func(vni uint32, what any, err error) {
		if err != nil {
			errs = append(errs, &ipvs.NetworkError{VNI: vni, Err: fmt.Errorf("%v: %w", what, err)})
		}
	}
	note("addresses of the node", t.putNodeAddrs(plan, want))
	targets := targetsOf(want)
	note("targets of published ports", t.addTargets(targets))
	for _, s := range t.withBroken(plan.Put, want) {
		noteOn(s.VNI, s.Key, t.put(s))
	}
	note("node", t.putNode(want))
	for _, c := range plan.PutClients {
		for _, a := range c.Addrs {
			noteOn(a.VNI, a.Addr, put(t.maps.Clients, clientKeyOf(a), clientOf(c)))
		}
	}
	for _, a := range plan.RemoveClients {
		t.departures++
		noteOn(a.VNI, a.Addr, ignoreMissing(t.maps.Clients.Delete(clientKeyOf(a))))
	}
	note("published ports", t.putBits(publishedBits(want.Services)))
	for _, k := range plan.Remove {
		noteOn(k.VNI, k, t.remove(k))
	}
	note("former targets of published ports", t.removeTargets(targets))
	if a := t.state.MeshAddr; a.IsValid() && a != want.MeshAddr && !slices.Contains(want.NodeAddrs, a) {
		plan.RemoveAddrs = append(plan.RemoveAddrs, a)
	}
	for _, a := range plan.RemoveAddrs {
		note(a, ignoreMissing(t.maps.NodeAddrs.Delete(addrOf(a))))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	t.state = want
	return t.sweep()
}

// putNodeAddrs writes new addresses, and those that became or ceased to be the tunnel's.
func (t *table) putNodeAddrs(plan ipvs.Plan, want ipvs.State) error {
	var errs []error
	for _, a := range want.NodeAddrs {
		was, is := nodeAddr, nodeAddr
		if a == t.state.TunnelAddr {
			was = tunnelAddr
		}
		if a == want.TunnelAddr {
			is = tunnelAddr
		}
		if was == is && !slices.Contains(plan.AddAddrs, a) {
			continue
		}
		if err := put(t.maps.NodeAddrs, addrOf(a), is); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", a, err))
		}
	}
	if want.MeshAddr.IsValid() && want.MeshAddr != t.state.MeshAddr {
		errs = append(errs, put(t.maps.NodeAddrs, addrOf(want.MeshAddr), meshAddr))
	}
	return errors.Join(errs...)
}

// withBroken adds the services whose entries are damaged.
func (t *table) withBroken(put []ipvs.Service, want ipvs.State) []ipvs.Service {
	planned := map[ipvs.Key]bool{}
	for _, s := range put {
		planned[s.Key] = true
	}
	for _, s := range want.Services {
		if t.held[s.Key].broken && !planned[s.Key] {
			put = append(put, s)
		}
	}
	return put
}

// put writes a service. Packets meanwhile find either the complete old list of backends or the new one.
func (t *table) put(s ipvs.Service) error {
	old, known := t.held[s.Key]
	now := entry{Service: s, id: serviceOf(s)}
	now.Name = ""
	now.id.ID, now.id.Generation = old.id.ID, old.id.Generation+1
	if !known {
		now.id.ID = t.nextID
		t.nextID++
	}
	if err := ifNew(t.maps.Turns, now.id.ID, uint32(0)); err != nil {
		return err
	}
	ejected := map[backendKey]bool{}
	for _, b := range old.Backends {
		if b.Ejected {
			ejected[backendKeyOf(now.id.ID, b)] = true
		}
	}
	for _, b := range s.Backends {
		returned := !b.Ejected && ejected[backendKeyOf(now.id.ID, b)]
		if err := t.putBackend(now, b, returned); err != nil {
			return fmt.Errorf("backend %s: %w", b.Addr, err)
		}
	}
	if err := t.putGroup(now); err != nil {
		return fmt.Errorf("affinity group: %w", err)
	}
	slots := slotsOf(s)
	now.id.Count = uint32(len(slots))
	for i, v := range slots {
		if err := put(t.maps.Slots, slotKey{now.id.ID, now.id.Generation, uint32(i)}, v); err != nil {
			return fmt.Errorf("slot %d: %w", i, err)
		}
	}
	if err := put(t.maps.Services, keyOf(s.Key), now.id); err != nil {
		return err
	}
	t.held[s.Key] = now
	return t.drop(old, s.Backends)
}

// putBackend writes a backend. A backend on probation is ejected again after a single failure, unless a
// connection succeeds first.
func (t *table) putBackend(of entry, b ipvs.Backend, onProbation bool) error {
	k := backendKeyOf(of.id.ID, b)
	if err := ifNew(t.maps.Loads, k, int32(0)); err != nil {
		return err
	}
	want := health{Limit: uint32(of.id.EjectAfter), Window: of.id.EjectWithin}
	if onProbation && want.Limit > 0 {
		now := conntable.Now()
		for i := range want.Streaks {
			want.Streaks[i] = streak{want.Limit - 1, now}
			want.Trial |= 1 << i
		}
	}
	var have health
	if err := t.maps.Health.Lookup(k, &have); err != nil || onProbation || have.Limit != want.Limit || have.Window != want.Window {
		if err := put(t.maps.Health, k, want); err != nil {
			return err
		}
	}
	return put(t.maps.Backends, k, stateOf(b))
}

// drop deletes the former slots of a service, and its backends that are not in keep.
func (t *table) drop(old entry, keep []ipvs.Backend) error {
	for i := range old.id.Count {
		if err := ignoreMissing(t.maps.Slots.Delete(slotKey{old.id.ID, old.id.Generation, i})); err != nil {
			return fmt.Errorf("old slot %d: %w", i, err)
		}
	}
	kept := make(map[backendKey]bool, len(keep))
	for _, b := range keep {
		kept[backendKeyOf(old.id.ID, b)] = true
	}
	for _, b := range old.Backends {
		k := backendKeyOf(old.id.ID, b)
		if kept[k] {
			continue
		}
		if err := t.dropBackend(k); err != nil {
			return fmt.Errorf("old backend %s: %w", b.Addr, err)
		}
	}
	return nil
}

// dropBackend deletes a backend, and adds its counters to those of its service.
func (t *table) dropBackend(k backendKey) error {
	t.departures++
	if err := ignoreMissing(t.maps.Backends.Delete(k)); err != nil {
		return err
	}
	return errors.Join(t.dropCounters(k), ignoreMissing(t.maps.Loads.Delete(k)), ignoreMissing(t.maps.Health.Delete(k)))
}

func (t *table) dropCounters(k backendKey) error {
	total, was := make([]counters, t.cpus), make([]counters, t.cpus)
	if t.maps.Counters.Lookup(k, &was) != nil {
		return nil // the backend never had a connection
	}
	service := backendKey{Service: k.Service}
	_ = t.maps.Counters.Lookup(service, &total) // none yet: zero
	for cpu := range total {
		total[cpu].add(was[cpu])
	}
	return errors.Join(t.maps.Counters.Put(service, total), ignoreMissing(t.maps.Counters.Delete(k)))
}

func (t *table) remove(k ipvs.Key) error {
	e := t.held[k]
	if err := ignoreMissing(t.maps.Services.Delete(keyOf(k))); err != nil {
		return err
	}
	delete(t.held, k)
	errs := []error{t.drop(e, nil), ignoreMissing(t.maps.Counters.Delete(backendKey{Service: e.id.ID})), ignoreMissing(t.maps.Turns.Delete(e.id.ID))}
	errs = append(errs, ignoreMissing(t.maps.Groups.Delete(e.id.ID)))
	for reason := range dropReasons() {
		errs = append(errs, ignoreMissing(t.maps.Refusals.Delete(refusalKey{e.id.ID, uint32(reason)})))
	}
	return errors.Join(errs...)
}

func (t *table) putNode(want ipvs.State) error {
	n := node{Netns: t.netns, MeshVNI: want.MeshVNI, Flags: t.flags, Limit: uint32(max(want.TunnelLimit, 0))}
	if a := want.Loopback4(); a.IsValid() {
		n.Addr4 = a.As4()
	}
	if a := want.Loopback6(); a.IsValid() {
		n.Addr6 = addrOf(a)
	}
	if n == t.node {
		return nil
	}
	if err := t.maps.Node.Put(uint32(0), n); err != nil {
		return err
	}
	t.node = n
	return nil
}

func (t *table) putBits(bits []uint64) error {
	for i, word := range bits {
		if word == t.bits[i] {
			continue
		}
		if err := t.maps.Published.Put(uint32(i), word); err != nil {
			return err
		}
		t.bits[i] = word
	}
	return nil
}

func (t *table) addTargets(want map[targetKey]bool) error {
	for k := range want {
		if t.targets[k] {
			continue
		}
		if err := put(t.maps.Targets, k, uint32(1)); err != nil {
			return err
		}
		t.targets[k] = true
	}
	return nil
}

// removeTargets deletes the targets that are not in want. Their connections continue.
func (t *table) removeTargets(want map[targetKey]bool) error {
	for k := range t.targets {
		if want[k] {
			continue
		}
		if err := ignoreMissing(t.maps.Targets.Delete(k)); err != nil {
			return err
		}
		delete(t.targets, k)
	}
	return nil
}

// sweep deletes stray entries. It must come last: until then, they may become part of a service again.
func (t *table) sweep() error {
	if len(t.straySlots)+len(t.strayBackends)+len(t.strayCounters) == 0 {
		return nil
	}
	byID := make(map[uint32]entry, len(t.held))
	for _, e := range t.held {
		byID[e.id.ID] = e
	}
	for _, k := range t.straySlots {
		e, ok := byID[k.Service]
		if ok && e.id.Generation == k.Generation && k.Index < e.id.Count {
			continue // its ID is in use again
		}
		if err := ignoreMissing(t.maps.Slots.Delete(k)); err != nil {
			return fmt.Errorf("stray slot: %w", err)
		}
	}
	for _, k := range t.strayBackends {
		if err := t.dropBackend(k); err != nil {
			return fmt.Errorf("stray backend: %w", err)
		}
	}
	for _, k := range t.strayCounters {
		if err := t.sweepCounters(byID, k); err != nil {
			return fmt.Errorf("stray counters: %w", err)
		}
	}
	t.straySlots, t.strayBackends, t.strayCounters = nil, nil, nil
	return nil
}

func (t *table) sweepCounters(byID map[uint32]entry, k backendKey) error {
	e, ok := byID[k.Service]
	switch {
	case !ok:
		return ignoreMissing(t.maps.Counters.Delete(k))
	case k.Addr == (addr{}), slices.ContainsFunc(e.Backends, func(b ipvs.Backend) bool { return backendKeyOf(k.Service, b) == k }):
		return nil // the backend exists again
	}
	return t.dropCounters(k)
}
