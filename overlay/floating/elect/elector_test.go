package elect

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/overlay/floating"
)

// rig is a number of electors that record their calls.
type rig struct {
	mu       sync.Mutex
	electors map[string]*Elector
	states   map[string][]State
	calls    []string
}

// port is the Link and the Peers of one node. Take needs two seconds.
type port struct {
	*rig
	id string
}

func (p port) record(call string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls = append(p.calls, p.id+" "+call)
	return nil
}

func (p port) Prepare(_ context.Context, _ floating.Address, from string) error {
	return p.record("prepare " + from)
}

func (p port) Take(ctx context.Context, _ floating.Address, from string) error {
	select {
	case <-ctx.Done():
		return p.record("canceled")
	case <-time.After(2 * sec):
		return p.record("take " + from)
	}
}

func (p port) Release(_ context.Context, _ floating.Address, to string) error {
	return p.record("release " + to)
}

func (p port) Send(to string, message []byte) {
	for id, e := range p.electors {
		if to == id || to == everyone {
			e.deliver(p.id, message)
		}
	}
}

func (p port) changed(s []State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.states[p.id] = s
}

func (p port) Sense(floating.Address) Sense {
	if p.id == "bystander" {
		p.record("has a timer")
	}
	return Sense{}
}

func (port) Probe(floating.Address, Probe)      {}
func (port) Listen(func(string, []byte))        {}
func (port) Reach(context.Context, string) bool { return true }
func (port) GivenUp(string) bool                { return false }
func (port) Suspect([]string)                   {}

// set gives all nodes the addresses, and waits.
func (r *rig) set(wait time.Duration, addresses ...floating.Address) {
	for _, e := range r.electors {
		e.Set(addresses)
	}
	time.Sleep(wait)
}

// want checks the calls since the last check, and the holders that each node knows.
func (r *rig) want(t *testing.T, holders string, calls ...string) {
	t.Helper()
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.calls, calls) {
		t.Errorf("calls are %q, want %q", r.calls, calls)
	}
	r.calls = nil
	for id := range r.electors {
		got := ""
		for _, s := range r.states[id] {
			got += s.Claim.Node
		}
		if got != holders || len(r.states[id]) != len(holders) {
			t.Errorf("%s knows %+v, want the holders %q", id, r.states[id], holders)
		}
	}
}

func TestElector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{electors: map[string]*Elector{}, states: map[string][]State{}}
		for _, id := range []string{"a", "b", "bystander"} {
			p := port{r, id}
			r.electors[id] = New(Config{NodeID: id, Link: p, Peers: p, Connected: func() bool { return true }, Changed: p.changed, Logger: slog.New(slog.DiscardHandler)})
		}
		for _, e := range r.electors {
			t.Cleanup(e.Start(t.Context()))
		}
		a := floating.Address{ID: "x", Hook: "hook", Candidates: []string{"a", "b"}}
		r.set(sec, a)
		r.set(sec)
		r.want(t, "", "a canceled", "a release ")
		r.set(5*sec, a)
		r.want(t, "a", "a take ")
		r.electors["a"].Leave(t.Context())
		r.want(t, "b", "b prepare a", "b take a", "a release b")
		r.electors["b"].Leave(t.Context())
		r.want(t, "b")
		r.set(sec)
		r.want(t, "", "b release ")
	})
}

func TestManyNotesFitIntoMessages(t *testing.T) {
	var notes, got []note
	for i := range floating.MaxAddresses {
		notes = append(notes, note{ID: fmt.Sprintf("%025d", i), Phase: holding, Claim: floating.Ownership{Node: "a", Term: 1}})
	}
	for _, message := range encode(notes) {
		got = append(got, decode("a", message)...)
	}
	if !slices.Equal(got, notes) {
		t.Errorf("got %d notes, want the %d that were sent", len(got), len(notes))
	}
}

func FuzzNotes(f *testing.F) {
	f.Add([]byte(`[{"p":3,"f":2,"c":{"Node":"b","Term":18446744073709551615},"t":"a"}]`), false)
	f.Add([]byte(`[{"p":3,"c":{"Node":"stranger","Term":5},"o":"a"}]`), true)
	f.Add([]byte(`[{"c":{"Node":"stranger","Term":5}}]`), true)
	f.Fuzz(func(t *testing.T, message []byte, holds bool) {
		for _, hook := range anywhere.hooks {
			m := newMachine("a", floating.Address{Hook: hook, Candidates: []string{"a", "b"}}, floating.Status{Holds: holds})
			for range 3 * second {
				for _, n := range decode("b", message) {
					n.Seq += int64(m.now)
					m.receive("b", n)
				}
				m.tick(input{})
				if c := m.state().Claim; c.Term > 1<<32 || !slices.Contains([]string{"", "a", "b"}, c.Node) {
					t.Fatalf("the node believes in %+v", c)
				}
			}
		}
	})
}
