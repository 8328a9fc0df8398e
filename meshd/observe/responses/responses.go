// Package responses counts the HTTP responses that the load balancer has seen at published ports and virtual IPs.
//
// A [Counter] has no goroutine. Each call that reads it first collects the kernel's counts. That happens at least every ten seconds, when
// the node checks for problems.
package responses

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/routing/attempts"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/meshd/routing/recent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Config configures a Counter.
type Config struct {
	// Take is ebpf.Balancer.TakeResponses.
	Take func() ([]ebpf.Responses, error)
	// Networks returns those that the node knows.
	Networks func() []protocol.Network
	Logger   *slog.Logger
}

// Counter has the counts of one node. It is safe for concurrent use.
type Counter struct {
	cfg   Config
	warn  rate.Sometimes
	table measure.Table
	// recent has the responses at published ports by task.
	recent recent.Log

	mu sync.Mutex
	// collected is the time of the last call of Take.
	collected time.Time
	ways      map[ipvs.Key]*way
}

type client struct {
	addr  netip.Addr
	group int
}

// way is a published port or a virtual IP.
type way struct {
	// added has the responses since the last call of Attempts.
	added map[client]attempts.Counts
	// worst is the client that last had the most failures.
	worst client
	used  time.Time
}

// forgetAfter is how long a way outlives its last response.
const forgetAfter = 10 * time.Minute

// New returns a Counter.
func New(cfg Config) *Counter {
	return &Counter{cfg: cfg, warn: rate.Sometimes{Interval: time.Hour}, ways: map[ipvs.Key]*way{}}
}

// Samples returns the requests of about the last minute.
func (c *Counter) Samples() []measure.Sample {
	c.collect()
	return c.table.Recent(time.Now())
}

// Collect sends the counts as metrics.
func (c *Counter) Collect(out chan<- prometheus.Metric) {
	c.collect()
	c.table.Collect(out, time.Now())
}

// Attempts returns the responses of each way since its previous call.
func (c *Counter) Attempts() map[ipvs.Key]attempts.Counts {
	c.collect()
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[ipvs.Key]attempts.Counts{}
	for key, w := range c.ways {
		if len(w.added) > 0 {
			out[key] = w.take()
		}
	}
	return out
}

func (w *way) take() (sum attempts.Counts) {
	for who, n := range w.added {
		if n.Failed > w.added[w.worst].Failed {
			w.worst = who
		}
	}
	for who, n := range w.added {
		if who != w.worst {
			n.Others, n.OthersFailed = n.Succeeded+n.Failed, n.Failed
		}
		sum = sum.Plus(n)
	}
	clear(w.added)
	return sum
}

func (c *Counter) collect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	all, err := c.cfg.Take()
	if err != nil {
		c.warn.Do(func() { c.cfg.Logger.Warn("cannot count HTTP responses", "error", err) })
	}
	now, since := time.Now(), c.collected
	c.collected = now
	c.recent.Prune()
	maps.DeleteFunc(c.ways, func(_ ipvs.Key, w *way) bool { return now.Sub(w.used) > forgetAfter })
	if len(all) == 0 {
		return
	}
	networks := c.cfg.Networks()
	c.logByTask(networks, all, since, now)
	callers := callersIn(networks, all)
	for _, r := range all {
		series := measure.Key{Service: r.Name, Estimated: true}
		if r.Key.Published() {
			series.Host = fmt.Sprint(":", r.Key.Port)
		} else {
			series.Caller = cmp.Or(callers[ipvs.ClientAddr{VNI: r.Key.VNI, Addr: r.Client}], measure.Containers)
		}
		good := r.Succeeded + r.Redirected + r.Rejected
		c.table.Count(now, series, measure.Succeeded, good)
		c.table.Count(now, series, measure.Failed, r.Failed)

		if c.ways[r.Key] == nil {
			c.ways[r.Key] = &way{added: map[client]attempts.Counts{}}
		}
		w, who := c.ways[r.Key], client{r.Client, r.Group}
		w.used, w.added[who] = now, w.added[who].Plus(attempts.Counts{
			Total: int64(good + r.Failed), Failed: int64(r.Failed), Succeeded: int64(r.Succeeded), Rejected: int64(r.Rejected),
		})
	}
}

// callersIn returns the names of the services that some clients belong to.
func callersIn(networks []protocol.Network, of []ebpf.Responses) map[ipvs.ClientAddr]string {
	wanted := map[uint32]bool{}
	for _, r := range of {
		wanted[r.Key.VNI] = wanted[r.Key.VNI] || !r.Key.Published()
	}
	callers := map[ipvs.ClientAddr]string{}
	for _, n := range networks {
		if !wanted[n.VNI] {
			continue
		}
		names := map[string]string{}
		for _, s := range n.Services {
			names[s.ID] = s.Name
		}
		for _, e := range n.Endpoints {
			for _, addr := range e.Addrs {
				callers[ipvs.ClientAddr{VNI: n.VNI, Addr: addr}] = names[e.ServiceID]
			}
		}
	}
	return callers
}
