package floating

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/announce"
)

// drainCheck is how often the kernel is checked after an error, and while an address is silent. After "nft flush ruleset", the node
// would answer for that address beside its holder.
const drainCheck = 500 * time.Millisecond

// loop reconciles the addresses of a Controller.
type loop struct {
	*Controller
	file stateFile
	// stale is set when the machine's interfaces may have changed.
	stale atomic.Bool
	// started is set once the elector has the addresses.
	started bool
	failure string
}

// Start keeps the addresses in the background. The kernel still has them after stop.
func (k *Controller) Start(ctx context.Context) (stop func()) {
	l := &loop{Controller: k, file: stateFile{path: k.cfg.File}}
	stopElector, stopLoop := k.elector.Start(ctx), k.wake.Start(ctx, l.runWhileUsed)
	return func() {
		stopElector()
		stopLoop()
		if l.started {
			l.log(l.file.save(k.snapshot())) // the election may have been ahead
		}
		k.host.Close()
	}
}

// runWhileUsed returns when nothing is left of any address.
func (l *loop) runWhileUsed(ctx context.Context) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() {
		_ = machine.Watch(ctx, func() { l.stale.Store(true); l.Wake() }, l.cfg.Logger) // only files can cause an error
	})
	renew := time.NewTimer(tick.Next(announce.RenewEvery))
	defer renew.Stop()
	for {
		var soon <-chan time.Time
		err := l.step()
		l.log(err)
		if err != nil || l.anyDraining() {
			soon = time.After(drainCheck)
		} else if len(l.addrs)+len(l.statuses) == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-l.wake.C:
		case <-soon:
		case <-renew.C:
			l.stale.Store(true)
			renew.Reset(tick.Next(announce.RenewEvery))
		}
	}
}

func (l *loop) log(err error) {
	if err != nil && err.Error() != l.failure {
		l.cfg.Logger.Error("cannot maintain floating addresses", "error", err)
	}
	l.failure = fmt.Sprint(err)
}

// step passes the newest state to the kernel, the data plane, the election, the file and the managers.
func (l *loop) step() error {
	l.mu.Lock()
	before, addrs, states := l.addrs, l.view.Addresses, l.states
	l.addrs = addrs
	l.mu.Unlock()
	changed := !l.started || !reflect.DeepEqual(before, addrs)
	if changed {
		l.replace(before, addrs)
	}
	repair := l.anyDraining()
	for _, a := range addrs {
		s := stateOf(states, a.ID)
		repair = l.host.Retain(a.ID, s.Holds && !s.Lease, func() bool { return l.draining(a.Addr) }) || repair
	}
	var err error
	if l.stale.Swap(false) || changed {
		err = l.host.Refresh()
	} else if repair {
		err = l.host.Repair()
	}
	if err != nil {
		l.stale.Store(true)
	}
	l.examine()
	if changed {
		l.elector.Set(addrs)
		l.started = true
	}
	err = errors.Join(err, l.file.save(l.snapshot()))
	l.report(states, l.local)
	return err
}

func (l *loop) replace(before, addrs []floating.Address) {
	for _, old := range before {
		if !slices.ContainsFunc(addrs, func(a floating.Address) bool { return a.ID == old.ID }) {
			l.release(old.Addr, "")
		}
	}
	l.host.Set(addrs, nil)
}

// examine updates what the node knows about each address, and prepares the data plane, so that a failover need not wait for it.
func (l *loop) examine() {
	locals := map[string]local{}
	for _, a := range l.addrs {
		now := l.local[a.ID]
		if place, _, _ := l.host.Locate(a.ID); place.Device.Name != "" && (now.Device != "" || slices.Contains(a.Candidates, l.cfg.NodeID)) {
			now.Device = place.Device.Name
		}
		serves, _ := l.cfg.Dataplane.Serves(a.Addr)
		if now.Served = now.Served || serves; a.Hook != "" {
			now.hookErr = l.cfg.Hooks.Check(a.Hook)
		}
		locals[a.ID] = now
	}
	l.mu.Lock()
	l.local = locals
	l.mu.Unlock()
	l.cfg.Dataplane.SetFloating(interfaces(l.addrs, locals))
}

func interfaces(addrs []floating.Address, locals map[string]local) (out []plan.Interface) {
	for _, a := range addrs {
		if device := locals[a.ID].Device; device != "" {
			out = append(out, plan.Interface{Name: device, Addrs: []netip.Addr{a.Addr}})
		}
	}
	return out
}
