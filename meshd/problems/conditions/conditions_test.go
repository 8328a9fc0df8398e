package conditions

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestProblemsOpenOutlastRestartsAndClose(t *testing.T) {
	for want, cause := range map[store.ConditionType]func(*machine){
		store.EngineSilent:       func(m *machine) { m.engine = os.ErrDeadlineExceeded },
		store.ProxySilent:        func(m *machine) { m.proxy = os.ErrNotExist },
		store.DiskLow:            func(m *machine) { m.free = 9e9 },
		store.InodesLow:          func(m *machine) { m.inodes = 90_000 },
		store.MapFilling:         func(m *machine) { m.entries = 91 },
		store.TableFilling:       func(m *machine) { m.table.Connections, m.table.Limit = 71, 100 },
		store.TableFull:          func(m *machine) { m.table.RefusedAt = time.Now().Add(time.Hour) },
		store.TableNoMemory:      func(m *machine) { m.table.NoMemoryAt = time.Now().Add(time.Hour) },
		store.LimitReached:       func(m *machine) { m.limits = reached(overlimit.DNSForwards) },
		store.NetworkBehind:      func(m *machine) { m.behind = map[string]uint64{"back": 7} },
		store.RenewalOverdue:     func(m *machine) { m.renewAt = time.Now().Add(-31 * time.Minute) },
		store.RouteFails:         requests(0, 110),
		store.RouteUnserved:      func(m *machine) { m.traffic.Tasks, m.traffic.Unserved = nil, 110 },
		store.PortTaken:          func(m *machine) { m.taken = map[uint16]string{80: "shop"} },
		store.CallsFail:          func(m *machine) { m.faults = []routing.CallFault{{Service: "s", Port: "80/http", Text: "a sends TLS"}} },
		store.CertificateExpires: func(m *machine) { m.overdue = []routing.Overdue{{Service: "s", Expires: time.Now().Add(time.Minute)}} },
		store.CertificateMissing: func(m *machine) { m.overdue = []routing.Overdue{{Service: "s", Error: "NXDOMAIN"}} },
	} {
		t.Run(string(want), func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				healthy := c.get()
				c.set(cause)
				c.becomes(want)
				c.stays(5*time.Minute, want)
				if got := c.get().calls; got != 2 {
					c.Errorf("got %d calls, want one for the session and one for the change", got)
				}
				c.restart()
				c.stays(5*time.Minute, want)

				before := c.get()
				c.set(func(m *machine) { m.proxy = os.ErrNotExist })
				c.stays(interval, want)
				c.set(func(m *machine) { // a new proxy has no counters, and has yet to load its certificates
					m.pid, m.proxy, m.overdue, m.traffic, m.traffic.Tasks = 2, before.proxy, nil, healthy.traffic, before.traffic.Tasks
				})
				c.stays(interval, want)
				c.set(func(m *machine) { m.overdue = before.overdue })
				c.stays(5*time.Minute, want)

				c.set(func(m *machine) { *m, m.pid = healthy, 2 })
				c.set(requests(5, 0))
				c.becomes("")
			})
		})
	}
}

func TestHarmlessEventsAreNoProblems(t *testing.T) {
	type steps = []func(*machine)
	for name, all := range map[string]steps{
		"a few errors":            {requests(0, 5)},
		"a minority of errors":    slices.Repeat(steps{requests(88, 12)}, 10),
		"one odd client":          slices.Repeat(steps{func(m *machine) { requests(20, 100)(m); m.traffic.Others += 20 }}, 10),
		"a scanner":               slices.Repeat(steps{func(m *machine) { requests(0, 30)(m); m.traffic.Total += 70; m.traffic.Rejected += 70 }}, 10),
		"one client is refused":   {connections(ebpf.Refused, 1, 5)},
		"a port scan":             {connections(ebpf.Refused, 20, 0)},
		"a short outage":          {requests(0, 100), requests(100, 0)},
		"replaced tasks":          {requests(0, 100), func(m *machine) { m.traffic.Tasks = []string{"new"} }},
		"a large image":           slices.Repeat(steps{func(m *machine) { m.free -= 300e6 }}, 60),
		"a busy network":          slices.Repeat(steps{func(m *machine) { m.behind = map[string]uint64{"back": m.behind["back"] + 1} }}, 10),
		"a renewal that is due":   {func(m *machine) { m.renewAt = time.Now() }},
		"a restart of the engine": {func(m *machine) { m.engine = os.ErrNotExist }, func(*machine) {}, func(m *machine) { m.engine = nil }},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				c.stays(40*time.Minute, "")
				for _, step := range all {
					c.set(step)
					c.stays(interval, "")
				}
				c.set(func(m *machine) { m.behind = nil })
				c.stays(10*time.Minute, "")
				c.restart()
				c.stays(time.Minute, "")
			})
		})
	}
}

func TestGapWithoutTasksIsLeftToTheirJudge(t *testing.T) {
	inCluster(t, func(c *cluster) {
		storetest.Do(c, c.store, c.raft, func(tx *store.Tx) { tx.Remove(tx.Task("t")) })
		c.set(func(m *machine) { m.traffic.Tasks, m.traffic.Unserved = nil, 110 })
		c.stays(time.Minute, "")
	})
}

func TestNodesShareOneProblemUntilTheServiceIsScaledToZero(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.set(requests(0, 110))
		storetest.Create(c, c.store, c.raft, &store.Conditions{NodeID: "n2", List: []store.Condition{{Type: store.RouteFails, Service: "s"}, {Type: "future"}}})
		c.becomes(store.RouteFails)
		c.stays(time.Minute, store.RouteFails)
		storetest.Do(c, c.store, c.raft, func(tx *store.Tx) { tx.RemoveNode(tx.Node("n2")) })
		c.stays(time.Minute, store.RouteFails)
		storetest.Do(c, c.store, c.raft, func(tx *store.Tx) {
			if tx.Conditions("n2") != nil {
				c.Error("a removed node has conditions, want none")
			}
			s := *tx.Service("s")
			mode := *s.Spec.Mode.Replicated
			s.Spec.Mode.Replicated, mode.Replicas = &mode, new(uint64)
			tx.Update(&s)
		})
		c.becomes("")
	})
}

func TestDiskTrendAndHysteresis(t *testing.T) {
	inCluster(t, func(c *cluster) {
		for minute := range 80 {
			if c.set(func(m *machine) { m.free -= 200e6 }); minute == 40 {
				c.restart()
			}
			if time.Sleep(time.Minute); minute > 35 {
				c.stays(time.Second, store.DiskFilling)
			}
		}
		time.Sleep(35 * time.Minute)
		c.becomes("")
		c.set(func(m *machine) { m.free = 9.9e9 })
		c.becomes(store.DiskLow)
		c.set(func(m *machine) { m.free = 11e9 })
		c.stays(time.Minute, store.DiskLow)
	})
}

func TestSlowSearchDelaysNoProblem(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.set(func(m *machine) { m.free, m.largest = 9e9, store.Condition{Type: store.LargestCache, Total: 5e9} })
		c.becomes(store.DiskLow)
		c.stays(time.Minute, store.DiskLow)
		c.store.View(func(v *store.View) {
			if got := v.Problems()[0].Cause; !strings.Contains(got, "5GB are in the build cache") {
				c.Errorf("got %q, want the result of the search", got)
			}
		})
	})
}

func FuzzBounded(f *testing.F) {
	f.Add(`[{"Type":"disk_low","Name":"\u001b\u0060ls\u0060","Error":"` + strings.Repeat("é", 500) + `"},{"Expires":"9999-12-31T23:00:00-05:00"}]`)
	f.Fuzz(func(t *testing.T, text string) {
		var in, back []store.Condition
		json.Unmarshal([]byte(text), &in)
		list := bounded(in)
		data, err := json.Marshal(list)
		if json.Unmarshal(data, &back); err != nil || !slices.Equal(bounded(back), list) {
			t.Errorf("got %v and %v after storing, want %v", back, err, list)
		}
		for _, c := range list {
			if len(c.Error) > maxText || strings.ContainsAny(c.Name+c.Error, "`\x1b") {
				t.Errorf("got %+v, want short and plain texts", c)
			}
		}
	})
}

func TestSlowNetworkAtTheStartIsNoProblem(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.stays(time.Minute+time.Second, "")
		c.set(func(m *machine) { m.behind = map[string]uint64{"ingress": 0} })
		c.restart()
		c.stays(interval, "")
		c.set(func(m *machine) { m.behind = nil })
		c.stays(time.Minute, "")
	})
}

func TestLastingSymptoms(t *testing.T) {
	finds := func(level report.Level) func(*machine) {
		return func(m *machine) { m.findings = []report.Finding{{Check: "conntrack", Level: level}} }
	}
	for want, steps := range map[store.ConditionType][2]func(*machine){
		store.RouteFails:      {requests(70, 30), requests(100, 0)},
		store.ConnectionsFail: {connections(ebpf.Silent, 1, 1), connections(ebpf.Served, 1, 0)},
		store.LookupsFail:     {func(m *machine) { m.lookups += 5; m.failedLookups += 5 }, func(m *machine) { m.lookups++ }},
		store.MachineFault:    {finds(report.Problem), finds(report.OK)},
	} {
		inCluster(t, func(c *cluster) {
			c.stays(9*time.Minute-2*interval, "") // until the doctor's turn
			for i, want := range []store.ConditionType{want, ""} {
				for range 6 {
					c.set(steps[i])
					time.Sleep(interval)
				}
				c.stays(time.Second, want)
			}
		})
	}
}
