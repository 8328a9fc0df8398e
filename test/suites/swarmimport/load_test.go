package swarmimport

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/test/support/probe"
)

// voting is the stack of examples/voting. Its answers do not name the task.
const voting = "voting"

// load is a number of clients that call the published ports of all nodes.
type load struct {
	*bed
	clients map[string][]*probe.Probe // by service
	phases  []phase
}

// phase is a step during which clients were observed.
type phase struct {
	name     string
	from, to time.Time
}

// startLoad starts a client for each node and each published port of services with tasks in the old swarm.
func (b *bed) startLoad() *load {
	b.t.Helper()
	services, err := b.old.ServiceList(b.t.Context(), client.ServiceListOptions{Status: true})
	if err != nil {
		b.t.Fatal(err)
	}
	l := &load{bed: b, clients: map[string][]*probe.Probe{}}
	for _, s := range services.Items {
		if s.ServiceStatus == nil || s.ServiceStatus.RunningTasks == 0 {
			continue
		}
		for _, p := range s.Endpoint.Ports {
			for _, address := range b.addresses() {
				l.call(s.Spec.Name, address, p)
			}
		}
	}
	b.t.Cleanup(func() {
		for _, c := range slices.Concat(slices.Collect(maps.Values(l.clients))...) {
			if err := c.Stop(); err != nil {
				b.t.Error(err)
			}
		}
	})
	// The old swarm reports a task as running before it listens, and before all nodes can reach it.
	b.eventually("the old swarm answers all clients", func() error {
		for _, c := range slices.Concat(slices.Collect(maps.Values(l.clients))...) {
			if calls := c.Between(time.Time{}, time.Now()); len(calls) == 0 || !calls[len(calls)-1].OK {
				return fmt.Errorf("%v: %v", c, calls)
			}
		}
		return nil
	})
	return l
}

func (l *load) call(service, address string, p swarm.PortConfig) {
	l.t.Helper()
	scheme := "http"
	if p.Protocol == network.UDP {
		scheme = "udp"
	}
	c, err := probe.Start(l.lab.Lab, probe.Spec{
		Node: lab.Client, Sample: filepath.Join(l.bin, "sample"), Target: fmt.Sprintf("%s://%s:%d", scheme, address, p.PublishedPort),
		Every: slowness.Stretch(100 * time.Millisecond), Timeout: slowness.Stretch(4 * time.Second),
	})
	if err != nil {
		l.t.Fatal(err)
	}
	l.clients[service] = append(l.clients[service], c)
}

// during observes the clients while do runs, and until each of them has made another call.
func (l *load) during(name string, do func()) {
	l.t.Helper()
	from := time.Now()
	do()
	done := time.Now()
	l.eventually("all clients have made another call after "+name, func() error {
		for _, c := range slices.Concat(slices.Collect(maps.Values(l.clients))...) {
			if len(c.Between(done, time.Now())) == 0 {
				return fmt.Errorf("%v has not", c)
			}
		}
		return nil
	})
	l.phases = append(l.phases, phase{name, from, time.Now()})
	l.t.Logf("%s: %.1fs", name, done.Sub(from).Seconds())
}

// leadHere waits until all published ports forward to tasks of this swarm. Those of the old one still run.
func (l *load) leadHere() {
	l.t.Helper()
	hosts := map[string]bool{}
	for id := range l.containers() {
		hosts[id[:12]] = true
	}
	from := time.Now()
	l.eventually("the published ports lead here", func() error {
		for service, clients := range l.clients {
			for _, c := range clients {
				calls := c.Between(from, time.Now())
				if strings.HasPrefix(service, voting) {
					continue
				}
				if len(calls) == 0 || !hosts[calls[len(calls)-1].What] {
					return fmt.Errorf("%v: %v", c, calls)
				}
			}
		}
		return nil
	})
}

// pauses returns the services that stop before they move, since they have a volume.
func (l *load) pauses() map[string]bool {
	out := map[string]bool{"service voting_result": true} // it answers only with its database
	for name, f := range l.original {
		for path, value := range f {
			if strings.HasSuffix(path, "].Type") && strings.Contains(path, ".Mounts[") && value == string(mount.TypeVolume) {
				out[name] = true
			}
		}
	}
	return out
}

// judge prints a table of all phases, and reports lost requests of services that should not pause.
func (l *load) judge() {
	l.t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "%-22s %-20s %6s %7s %9s %9s\n", "phase", "service", "calls", "failed", "pause", "slowest")
	pauses := l.pauses()
	for _, p := range l.phases {
		for _, service := range slices.Sorted(maps.Keys(l.clients)) {
			calls, failed, pause, slowest := 0, 0, time.Duration(0), time.Duration(0)
			for _, c := range l.clients[service] {
				samples, failures := c.Between(p.from, p.to), c.Failures(p.from, p.to)
				calls, failed, pause = calls+len(samples), failed+len(failures), max(pause, longestPause(samples))
				for _, s := range samples {
					slowest = max(slowest, s.Took)
				}
				if len(failures) > 0 && !pauses["service "+service] {
					l.t.Errorf("%s, %s: %d failed calls of %v, the first one: %v", p.name, service, len(failures), c, failures[0])
				}
			}
			fmt.Fprintf(&b, "%-22s %-20s %6d %7d %8.1fs %8.1fs\n", p.name, service, calls, failed, pause.Seconds(), slowest.Seconds())
			if calls == 0 {
				l.t.Errorf("%s: no calls of %s", p.name, service)
			}
		}
	}
	l.t.Log(b.String())
}

// longestPause returns the longest time from a failed call to the next successful one.
func longestPause(calls []probe.Sample) (longest time.Duration) {
	calls = slices.SortedFunc(slices.Values(calls), func(a, b probe.Sample) int { return cmp.Compare(a.Start.UnixNano(), b.Start.UnixNano()) })
	var since time.Time
	for _, c := range calls {
		if since.IsZero() && !c.OK {
			since = c.Start
		}
		if !since.IsZero() {
			longest = max(longest, c.Start.Sub(since))
		}
		if c.OK {
			since = time.Time{}
		}
	}
	return longest
}
