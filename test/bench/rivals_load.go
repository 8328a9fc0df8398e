package main

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/test/bench/table"
)

// requests measures the rates of requests on each path to the server, and of DNS queries, with eight clients in parallel.
func (r *rival) requests(_ context.Context, t *table.Table) error {
	const atOnce = 8
	ways := []way{
		{name: "task's address, across nodes", node: "node1", pid: r.caller.pid, target: at(r.server.addr, netPort)},
		{name: "port in mode host", node: lab.Client, target: at(r.address["node2"], onHost)},
	}
	if r.vips {
		ways = append(ways,
			way{name: "VIP, across nodes", node: "node1", pid: r.caller.pid, target: at(r.server.vip, netPort)},
			way{name: "ingress, task on another node", node: lab.Client, target: at(r.address["node1"], published)})
	}
	for _, w := range ways {
		for _, m := range []mode{{"echo", "requests/s", 1, atOnce}, {"connect", "new connections/s", 1, atOnce}} {
			if err := r.note(t, w, m); err != nil {
				return err
			}
		}
	}
	names := way{name: "name of a service", node: "node1", pid: r.caller.pid, target: "server"}
	return r.note(t, names, mode{"lookup", "DNS queries/s", 1, atOnce})
}

func (r *rival) note(t *table.Table, w way, m mode) error {
	value, err := r.once(w, m)
	if err != nil {
		return fmt.Errorf("%s, %s: %w", w.name, m.unit, err)
	}
	t.Add(w.name+", "+m.unit, r.name, value)
	return nil
}

// idleTime is how long the idle daemons are measured.
const idleTime = 10 * time.Second

// idle measures memory and CPU time of the idle daemons, of all rivals at the same time.
func idle(ctx context.Context, rivals []*rival, t *table.Table) error {
	time.Sleep(settle)
	before, err := useOf(rivals)
	if err != nil {
		return err
	}
	if !tick.Sleep(ctx, idleTime) {
		return ctx.Err()
	}
	after, err := useOf(rivals)
	if err != nil {
		return err
	}
	for _, r := range rivals {
		for _, role := range []string{"manager", "worker"} {
			var all use
			for _, d := range r.daemons {
				k := daemon{r.name, role, d}
				u := after[k]
				u.cpu, u.wakeUps = u.cpu-before[k].cpu, u.wakeUps-before[k].wakeUps
				if d == lab.Meshd {
					u.note(t, "idle "+role+": meshd's", r.name)
				}
				all = all.plus(u, 1)
			}
			all.note(t, "idle "+role+": daemons'", r.name)
		}
	}
	return nil
}

// daemon identifies a daemon. The workers of a rival share one entry with their average.
type daemon struct{ rival, role, name string }

// use is the resource usage of daemons.
type use struct {
	memory    float64 // resident pages and eBPF maps, in MiB
	maps      float64
	anonymous float64 // the part of memory that is not pages of files
	cpu       float64 // in seconds
	wakeUps   float64 // how often a thread went to sleep
}

// plus returns the sum of u and a share of v.
func (u use) plus(v use, share float64) use {
	return use{
		u.memory + share*v.memory, u.maps + share*v.maps, u.anonymous + share*v.anonymous,
		u.cpu + share*v.cpu, u.wakeUps + share*v.wakeUps,
	}
}

// note adds rows for the use during idleTime.
func (u use) note(t *table.Table, whose, column string) {
	t.Add(whose+" memory, MiB", column, u.memory)
	t.Add(whose+" memory without files, MiB", column, u.anonymous)
	t.Add(whose+" CPU, % of a core", column, 100*u.cpu/idleTime.Seconds())
	t.Add(whose+" wake-ups a second", column, u.wakeUps/idleTime.Seconds())
}

func useOf(rivals []*rival) (map[daemon]use, error) {
	all := map[daemon]use{}
	for _, r := range rivals {
		for node := range r.address {
			role, share := "manager", 1.0
			if node != "node1" {
				role, share = "worker", 1/float64(len(r.address)-1)
			}
			for _, d := range r.daemons {
				u, err := r.useOn(node, d)
				if err != nil {
					return nil, fmt.Errorf("%s: %s on %s: %w", r.name, d, node, err)
				}
				k := daemon{r.name, role, d}
				all[k] = all[k].plus(u, share)
			}
		}
	}
	return all, nil
}

func (r *rival) useOn(node, name string) (u use, err error) {
	pids, err := r.lab.Processes(node, name)
	if err != nil {
		return u, err
	}
	for _, pid := range pids {
		one, err := useOfProcess(pid)
		if err != nil {
			return u, err
		}
		if name == lab.Meshd {
			if one.maps, err = mapMemory(pid); err != nil {
				return u, err
			}
			one.memory += one.maps
			one.anonymous += one.maps
		}
		u = u.plus(one, 1)
	}
	return u, nil
}

// useOfProcess adds up the threads of a process. Their statistics count nanoseconds, while those of the process count hundredths
// of a second, of which an idle daemon takes only a few. Go keeps idle threads, so none is missing from a later sum.
func useOfProcess(pid int) (u use, err error) {
	threads, err := procfs.AllThreads(pid)
	if err != nil {
		return u, err
	}
	for _, thread := range threads {
		status, err := thread.NewStatus()
		if err != nil {
			return u, err
		}
		times, err := thread.Schedstat()
		if err != nil {
			return u, err
		}
		u.memory, u.anonymous = float64(status.VmRSS)/(1<<20), float64(status.RssAnon)/(1<<20)
		u.cpu += time.Duration(times.RunningNanoseconds).Seconds()
		u.wakeUps += float64(status.VoluntaryCtxtSwitches)
	}
	return u, nil
}
