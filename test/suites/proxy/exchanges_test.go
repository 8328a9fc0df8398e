package proxy

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/meshd/meshd/test/support/long"
)

var (
	firstSeed = flag.Int("seed", 1, "the first seed of TestExchanges")
	seeds     = flag.Int("seeds", long.Size(300, 10_000), "how many sessions of ten exchanges TestExchanges plays")
	patience  = flag.Duration("patience", deadline, "how long either end of an exchange waits")
	maxShown  = flag.Int64("shown", 10, "after how many differences TestExchanges stops")
)

// Both ends of a generated exchange see the same in all ways.
func TestExchanges(t *testing.T) {
	needSite(t)
	t.Parallel()
	s, server := newService(t, "http"), &stage{}
	l, err := net.Listen("tcp", s.address(0).String())
	must(t, err)
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go server.serve(conn.(*net.TCPConn))
		}
	}()
	s.setTasks(t, 0)
	var next, shown atomic.Int64
	var clients sync.WaitGroup
	for range 8 {
		clients.Go(func() {
			for n := int(next.Add(1)); n <= *seeds && shown.Load() < *maxShown; n = int(next.Add(1)) {
				seed := *firstSeed + n - 1
				for _, text := range compareSession(s, server, generator{rand.New(rand.NewPCG(uint64(seed), 0))}.session(s.host())) {
					shown.Add(1)
					t.Errorf("seed %d, %s", seed, text)
				}
			}
		})
	}
	clients.Wait()
}

// compareSession plays a session in all ways, and describes the differences.
func compareSession(s *service, server *stage, session []*exchange) (found []string) {
	want, err := playSession(s.at(direct).String(), server, session)
	for _, w := range []way{call, byName} {
		var got []observation
		if err == nil {
			got, err = playSession(s.at(w).String(), server, session)
		}
		if err != nil {
			return append(found, err.Error())
		}
		for i, e := range session {
			a, b := want[i].without(e, w).describe(), got[i].without(e, w).describe()
			if !slices.Equal(a, b) || strings.Contains(strings.Join(a, "\n"), "stalled") {
				found = append(found, fmt.Sprintf("exchange %d (%s), by %s:\n%s", i, e, w, contrast(a, b)))
			}
		}
	}
	return found
}

func playSession(address string, server *stage, session []*exchange) (seen []observation, err error) {
	c := &client{address: address}
	defer c.close()
	var batch []*play
	for _, e := range session {
		if batch = append(batch, server.add(e)); e.pipelined {
			continue
		}
		if err := c.play(batch); err != nil {
			return nil, err
		}
		for _, p := range batch {
			o := observation{response: p.seen.response, interim: p.seen.interim}
			if p.runs.Load() > 0 {
				<-p.served
				o = p.seen
			}
			o.runs = int(p.runs.Load())
			server.plays.Delete(p.id)
			seen = append(seen, o)
		}
		batch = nil
	}
	return seen, nil
}

func (e *exchange) String() string {
	return fmt.Sprintf("%.40q, framing %d and %d, ends %d and %d, lockstep %t, early %t, duplex %t, expects %t, refuses %t, pipelined %t",
		e.request.line, e.request.framing, e.response.framing, e.client, e.server, e.lockstep, e.early, e.duplex, e.expects, e.refuses, e.pipelined)
}

func (o observation) describe() []string {
	lines := append([]string{fmt.Sprintf("runs %d, leaving noticed %t", o.runs, o.noticed)}, o.request.describe("request")...)
	for i, m := range o.interim {
		lines = append(lines, m.describe(fmt.Sprint("interim ", i))...)
	}
	return append(lines, o.response.describe("response")...)
}

// contrast returns the lines that only one side has, or all if they differ in their order.
func contrast(want, got []string) string {
	var out strings.Builder
	list := func(title string, lines, other []string) {
		for _, line := range lines {
			if !slices.Contains(other, line) {
				fmt.Fprintf(&out, "  %s %.200s\n", title, line)
			}
		}
	}
	list("direct: ", want, got)
	if list("proxied:", got, want); out.Len() == 0 {
		list("direct: ", want, nil)
		list("proxied:", got, nil)
	}
	return out.String()
}
