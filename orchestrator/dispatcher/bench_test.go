package dispatcher

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// BenchmarkFanOut measures one change of a task whose service publishes a port, with 100 sessions
// and 1,000 services of 10 tasks. It includes finding and encoding the change for each session.
// It takes 12 ms on the machine of docs/benchmarks.md, and each node gets 300 bytes.
func BenchmarkFanOut(b *testing.B) {
	const nodes, services, tasks = 100, 1000, 10
	st, proposer := storetest.New()
	change := func(fn func(*store.Tx)) {
		if err := store.Transact(context.Background(), st, proposer, func(tx *store.Tx) error { fn(tx); return nil }); err != nil {
			b.Fatal(err)
		}
	}
	change(func(tx *store.Tx) {
		tx.Create(dispatchertest.Network(dispatchertest.MeshNet, 4096, "10.255.0.0/16", true))
		for i := range nodes {
			tx.Create(&store.Node{Node: swarm.Node{ID: fmt.Sprint("n", i)}})
		}
		for i := range services {
			web := dispatchertest.Service(fmt.Sprint("web", i), dispatchertest.UserNet)
			web.Endpoint.Ports = []swarm.PortConfig{{TargetPort: 80, PublishedPort: uint32(30000 + i)}}
			tx.Create(web)
		}
		for i := range services * tasks {
			tx.Create(dispatchertest.Task(fmt.Sprint("t", i), fmt.Sprint("web", i%services), fmt.Sprint("n", i%nodes), byte(i), swarm.TaskStateRunning))
		}
	})
	c := newCache(time.Now)
	w := st.Watch(func(v *store.View) { c.reset(v.Index(), v.Services()) })
	defer w.Close()
	var sessions []*session
	st.View(func(v *store.View) {
		for i := range nodes {
			s := newSession(fmt.Sprint("n", i), v.Index(), nil)
			s.next(v, c)
			sessions = append(sessions, s)
		}
	})
	states := []swarm.TaskState{swarm.TaskStateShutdown, swarm.TaskStateRunning}
	var sent atomic.Int64
	rounds := 0
	for i := 0; b.Loop(); i++ {
		rounds++
		change(func(tx *store.Tx) {
			t := *tx.Task("t7")
			t.DesiredState = states[i%2]
			tx.Update(&t)
		})
		commit, changes := *<-w.C, newChangeSet()
		c.apply(commit, changes)
		for _, s := range sessions {
			s.apply(commit.Index, changes)
		}
		var wg sync.WaitGroup
		for _, part := range [][]*session{sessions[:nodes/2], sessions[nodes/2:]} {
			wg.Go(func() {
				for _, s := range part {
					var m *protocol.Message
					st.View(func(v *store.View) { m = s.next(v, c) })
					if m == nil || len(m.Networks) != 1 {
						b.Errorf("%s: %+v", s.node, m)
					}
					data, err := s.common.encode(*m)
					if err != nil {
						b.Error(err)
					}
					sent.Add(int64(data.Size()))
				}
			})
		}
		wg.Wait()
	}
	b.ReportMetric(float64(sent.Load())/float64(rounds*nodes), "bytes/node")
}

// BenchmarkEncode measures what each session spends on a snapshot of 2,000 endpoints, and what it would with encoding/json alone.
func BenchmarkEncode(b *testing.B) {
	var change protocol.NetworkChange
	for i := range 2000 {
		id := store.NewID()
		change.Endpoints = append(change.Endpoints, protocol.Endpoint{TaskID: id, ServiceID: id, NodeID: id, Slot: i, Name: id, Addrs: []netip.Addr{netip.IPv6Loopback()}})
	}
	m := protocol.Message{Networks: []protocol.NetworkChange{change}}
	common := commonParts{share(protocol.Message{}), []*changelog.Delta[protocol.NetworkChange]{share(change)}}
	text, _ := json.Marshal(m)
	for name, encode := range map[string]func(){
		"shared":     func() { common.encode(m) },
		"RawMessage": func() { json.Marshal(json.RawMessage(text)) },
		"Marshal":    func() { json.Marshal(m) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				encode()
			}
		})
	}
}
