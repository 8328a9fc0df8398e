package selftest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/doctor/portcheck"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

const (
	// startTime limits the start of a trial's container, and testTime all of its tests. They are separate because tests that fail
	// need their whole timeout, also after a slow start.
	startTime, testTime = 10 * time.Second, 10 * time.Second
	// slowStartTime replaces startTime when nobody has asked for the trial. Otherwise a slow machine would never be tested.
	slowStartTime = time.Minute
	// tryTime is the timeout of each test.
	tryTime = portcheck.Timeout + time.Second
)

// TryContainer starts a short-lived container and returns what it can reach. Concurrent calls share one container.
func (e *Examiner) TryContainer(ctx context.Context) ([]doctor.Finding, error) {
	n := e.cfg.Node()
	if n == nil {
		return nil, membership.ErrNotInSwarm
	}
	t, err := e.sharedTrial(ctx, n)
	if err != nil {
		return nil, err
	}
	return t.Findings(), nil
}

// startTrial starts a trial that ends with ctx at the latest, or joins the one that is running. Each counts for the node's proof.
func (e *Examiner) startTrial(ctx context.Context, n *node.Node, startLimit time.Duration) <-chan singleflight.Result {
	return e.trials.DoChan("", func() (any, error) {
		t, err := e.trial(ctx, n, startLimit)
		if err != nil {
			t = doctor.Trial{Error: err.Error(), Engineless: t.Engineless, Refused: t.Refused}
		}
		if ctx.Err() == nil {
			e.noteTrial(n, t)
		}
		return t, nil
	})
}

// sharedTrial returns the result of a trial. That trial goes on when ctx ends, since other requests may wait for it.
func (e *Examiner) sharedTrial(ctx context.Context, n *node.Node) (doctor.Trial, error) {
	select {
	case r := <-e.startTrial(e.ctx, n, startTime):
		return r.Val.(doctor.Trial), nil
	case <-ctx.Done():
		return doctor.Trial{}, ctx.Err()
	}
}

// trial starts a container, runs the tests and removes the container.
func (e *Examiner) trial(life context.Context, n *node.Node, startLimit time.Duration) (t doctor.Trial, err error) {
	ctx, cancel := context.WithTimeout(life, startLimit)
	defer cancel()
	if err := e.cfg.Runner.Helpers.RemoveStale(ctx, helper.DoctorPrefix); err != nil { // left over if the daemon was killed
		t.Engineless = errdefs.IsUnavailable(err)
		return t, err
	}
	view := e.cfg.Dataplane.Snapshot()
	port, err := trialPort(view.Desired.IPVS)
	if err != nil {
		return t, err
	}
	e.cfg.Dataplane.SetTrialPort(port)
	defer e.cfg.Dataplane.SetTrialPort(0)
	given, err := n.Agent.Attach(ctx, protocol.AttachRequest{})
	if err != nil {
		return t, fmt.Errorf("get an address for it: %w", err)
	}
	defer given.Done()
	program, err := os.Executable()
	if err != nil {
		return t, err
	}
	word := strings.ToLower(rand.Text()[:12])
	spec := helper.Spec{
		Name: helper.DoctorPrefix + word, Program: program, Args: []string{doctor.InsideCommand},
		TaskID: given.TaskID, Network: given.Networks[0], Port: doctor.InsidePort, Published: port,
	}
	container, err := e.cfg.Runner.Helpers.Start(ctx, spec)
	if err != nil {
		t.Refused = ctx.Err() == nil && !errdefs.IsUnavailable(err)
		return t, err
	}
	defer func() {
		if cerr := container.Close(); cerr != nil {
			e.log.Warn("cannot remove container of meshctl doctor; the next run removes it", "container", spec.Name, "error", cerr)
		}
	}()
	given.Done()
	t, err = e.runTests(life, n, container, spec, word)
	t.Resolver = resolverAt(view)
	return t, err
}

// runTests runs the tests in a started container, and the same ones on the machine. The container's port sends word.
func (e *Examiner) runTests(
	ctx context.Context, n *node.Node, container *helper.Container, spec helper.Spec, word string,
) (t doctor.Trial, err error) {
	ctx, cancel := context.WithTimeout(ctx, testTime)
	defer cancel()
	t.Servers = machine.NameServers()
	t.Own = spec.Network.Addrs
	t.Beyond, t.Restricted = e.unrestricted(externalHosts(t.Servers, spec.Network.Addrs))
	what := doctor.ContainerTests{Own: spec.Name, Beyond: t.Beyond, Time: tryTime, Word: word}
	if len(t.Servers) > 0 {
		what.Outside = doctor.OutsideName()
	}
	t.Known = e.awaitPort(ctx, spec.TaskID) // also waits for the name, which the resolver would forward if it did not know it
	var all errgroup.Group
	all.Go(func() error {
		stop := context.AfterFunc(ctx, container.Disconnect)
		defer stop()
		err := json.NewEncoder(container).Encode(what)
		if err == nil {
			err = json.NewDecoder(container).Decode(&t.Tried)
		}
		if err != nil {
			return fmt.Errorf("container %s: %w", spec.Name, errors.Join(ctx.Err(), err))
		}
		return nil
	})
	all.Go(func() error {
		tryMachine(ctx, &t)
		return nil
	})
	all.Go(func() error {
		e.tryPublished(ctx, n, &t, spec.Published, word)
		return nil
	})
	err = all.Wait()
	if ctx.Err() != nil {
		return t, fmt.Errorf("its tests did not finish within %v", testTime)
	}
	t.Input, t.Forward, _ = overlay.DenyingChains() // without the chains, the advice is less specific
	t.Output, _ = overlay.DenyingOutputChains()
	return t, err
}

// unrestricted removes the addresses in restricted ranges, where the node's own refusal would look like a response.
func (e *Examiner) unrestricted(all []netip.Addr) (rest []netip.Addr, removed bool) {
	rest = all
	for _, p := range e.cfg.Dataplane.View().Settings.ClosedRanges() {
		rest = slices.DeleteFunc(rest, p.Contains)
	}
	return rest, len(rest) < len(all)
}

// tryMachine runs the container's tests on the machine itself, for comparison.
func tryMachine(ctx context.Context, t *doctor.Trial) {
	ctx, cancel := context.WithTimeout(ctx, tryTime)
	defer cancel()
	silent := make([]bool, len(t.Servers))
	var all errgroup.Group
	for i, s := range t.Servers {
		all.Go(func() error {
			silent[i] = doctor.CheckNameServer(ctx, s) != nil
			return nil
		})
	}
	if len(t.Beyond) > 0 {
		var err error
		t.Reached, err = doctor.Reach(ctx, t.Beyond)
		t.NoWay = errors.Is(err, doctor.ErrNoWay)
	}
	_ = all.Wait() // always nil
	for i, s := range t.Servers {
		if silent[i] {
			t.Silent = append(t.Silent, s)
		}
	}
}

// tryPublished connects to the container's published port from this node and from another one.
func (e *Examiner) tryPublished(ctx context.Context, n *node.Node, t *doctor.Trial, port uint16, word string) {
	own := n.Record().DataAddr
	t.Published, t.Foreign = netip.AddrPortFrom(own, port), slices.Contains(n.Record().Foreign(), own)
	if !t.Known {
		return
	}
	callers := e.callers(n, word)
	var only []netip.Addr
	if e.cfg.PublishOn != "" {
		only = publishedAt(e.cfg.Dataplane.Snapshot().Desired.IPVS, port)
		if len(only) == 0 {
			t.Published = netip.AddrPort{}
			return
		}
		if !slices.Contains(only, own) {
			t.Published, t.Foreign, own = netip.AddrPortFrom(only[0], port), false, netip.Addr{}
		}
	}
	t.Devices = otherDevices(port, only, own)
	ctx, cancel := context.WithTimeout(ctx, tryTime)
	defer cancel()
	var all sync.WaitGroup
	switch {
	case !t.Foreign:
		t.SelfAt = t.Published
	case len(t.Devices) > 0:
		t.SelfAt = t.Devices[0].At
	}
	if t.SelfAt.IsValid() {
		all.Go(func() { t.Self = doctor.Call(ctx, t.SelfAt, word) })
	}
	if own.IsValid() && n.Record().NAT != protocol.NATOutbound {
		all.Go(func() { t.Calls = e.checkFromPeer(ctx, callers, t.Published) })
	}
	if len(callers) > 0 {
		e.checkDevices(ctx, callers[0], t.Devices, word)
	}
	all.Wait()
}

// awaitPort waits for a view with the task's published port, and reports whether there was one in time.
func (e *Examiner) awaitPort(ctx context.Context, task string) bool {
	const often = 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, tryTime)
	defer cancel()
	for !e.publishes(task) {
		if ctx.Err() != nil {
			return false
		}
		tick.Sleep(ctx, often)
	}
	return true
}

// publishes reports whether the newest view has a published port of the task.
func (e *Examiner) publishes(task string) bool {
	return slices.ContainsFunc(e.cfg.Dataplane.View().Tasks, func(a protocol.Assignment) bool {
		return a.Task.ID == task && a.Endpoint != nil && len(a.Endpoint.Ports) > 0
	})
}

// resolverAt returns the address that the node's resolver listens on.
func resolverAt(v observe.View) netip.AddrPort {
	if len(v.Desired.DNS.Listen) == 0 {
		return netip.AddrPort{}
	}
	return v.Desired.DNS.Listen[0]
}

// externalHosts returns the external hosts that a container with the addresses in from should be able to reach: this machine's default
// gateways and name servers. It omits link-local IPv6 addresses, which containers cannot use.
func externalHosts(servers []netip.AddrPort, from []netip.Prefix) []netip.Addr {
	out, _ := overlay.DefaultGateways() // on error, use the name servers alone
	for _, s := range servers {
		if !slices.Contains(out, s.Addr()) {
			out = append(out, s.Addr())
		}
	}
	own := map[netip.Addr]bool{}
	addrs, _ := net.InterfaceAddrs() // on error, the result may include local addresses
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own[p.Addr()] = true
		}
	}
	return slices.DeleteFunc(out, func(a netip.Addr) bool {
		reachable := slices.ContainsFunc(from, func(p netip.Prefix) bool { return p.Addr().Is4() == a.Is4() })
		return own[a] || !reachable || a.IsLoopback() || a.IsLinkLocalUnicast() && a.Is6()
	})
}
