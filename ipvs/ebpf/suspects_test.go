package ebpf

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
)

// watched collects the suspects that the balancer reports, in the background.
type watched struct {
	mu  sync.Mutex
	all []ipvs.Suspect
}

func (r *rig) watch() *watched {
	r.t.Helper()
	w := &watched{}
	ctx, cancel := context.WithCancel(r.t.Context())
	done := make(chan error, 1)
	b := r.b
	go func() {
		done <- b.Suspects(ctx, func(s ipvs.Suspect) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.all = append(w.all, s)
		})
	}()
	r.t.Cleanup(func() {
		cancel()
		<-done
	})
	return w
}

func (w *watched) suspects() []ipvs.Suspect {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]ipvs.Suspect{}, w.all...)
}

func (w *watched) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all = nil
}

// await waits until a suspect is reported.
func (w *watched) await(t *testing.T, what string) ipvs.Suspect {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if all := w.suspects(); len(all) > 0 {
			return all[0]
		}
	}
	t.Fatalf("%s: nothing is noticed", what)
	return ipvs.Suspect{}
}

// ejecting enables ejection with round-robin, so that each backend gets every other connection. The window
// is long because test machines are slow. Changing after resets the failure counts.
func ejecting(after int) func(s *ipvs.Service) {
	return func(s *ipvs.Service) {
		s.Algorithm = ipvs.RoundRobin
		s.Ejection = ipvs.Ejection{After: after, Within: time.Hour, First: time.Second, Longest: time.Second}
	}
}

const bad, good = "10.1.0.2", "10.1.0.3"

// call opens a connection. The backend replies with the TCP flags that answer returns, or with an ICMP error if they are 0.
func (r *rig) call(port int, answer func(backend string) uint8) string {
	r.t.Helper()
	client := fmt.Sprintf("10.1.0.9:%d", port)
	got := r.container(net1, tcp(client, vip+":80", syn))
	to := got.dst.Addr().String()
	if flags := answer(to); flags != 0 {
		r.tunnel(net1, nodeB, tcp(to+":80", client, flags))
	} else {
		r.tunnel(net1, nodeB, icmpError(to, got.frame))
	}
	return to
}

func accepts(string) uint8 { return syn | ack }

func refuses(how uint8) func(string) uint8 {
	return func(to string) uint8 {
		if to == bad {
			return how
		}
		return syn | ack
	}
}

func TestFailingBackendsAreReported(t *testing.T) {
	r := newRig(t)
	w := r.watch()
	from := 20000
	for name, c := range map[string]struct {
		fail  func(t *testing.T, from int)
		why   ipvs.Failure
		asked uint16
	}{
		"reset": {func(_ *testing.T, from int) {
			for i := range 10 {
				r.call(from+i, refuses(rst|ack))
			}
		}, ipvs.NoAnswer, 80},
		"unreachable": {func(_ *testing.T, from int) {
			for i := range 10 {
				r.call(from+i, refuses(0))
			}
		}, ipvs.NoAnswer, 80},
		"silent":    {func(_ *testing.T, from int) { r.callTheSilent(from) }, ipvs.NoAnswer, 80},
		"cut short": {func(_ *testing.T, from int) { r.callThoseThatCutShort(from) }, ipvs.CutShort, 80},
		"datagrams": {func(_ *testing.T, from int) { r.sendToTheDeaf(from) }, ipvs.NoAnswer, 53},
	} {
		t.Run(name, func(t *testing.T) {
			w.forget()
			r.setService(ejecting(3), backend("10.1.0.4"), backend("10.1.0.5"))
			r.setService(ejecting(3), backend(bad), backend(good)) // both start without history
			c.fail(t, from)
			from += 100
			s := w.await(t, name)
			if s.Addr.String() != bad || s.Failure != c.why || s.Count < 3 || s.Asked != c.asked || s.Key.VIP.String() != vip {
				t.Errorf("noticed %+v", s)
			}
		})
	}
}

func (r *rig) callTheSilent(from int) {
	var asked []string
	for i := range 8 {
		client := fmt.Sprintf("10.1.0.9:%d", from+i)
		if to := r.container(net1, tcp(client, vip+":80", syn)).dst.Addr().String(); to == good {
			r.tunnel(net1, nodeB, tcp(good+":80", client, syn|ack))
		} else {
			asked = append(asked, client)
		}
	}
	r.pass(3)
	for _, client := range asked {
		r.container(net1, tcp(client, vip+":80", syn))
	}
}

func (r *rig) callThoseThatCutShort(from int) {
	for i := range 10 {
		to := r.call(from+i, accepts)
		client := fmt.Sprintf("10.1.0.9:%d", from+i)
		if to == good {
			r.tunnel(net1, nodeB, withPayload(tcp(good+":80", client, ack), "hello"))
		} else {
			r.tunnel(net1, nodeB, tcp(bad+":80", client, rst))
		}
	}
}

func (r *rig) sendToTheDeaf(from int) {
	for i := range 10 {
		client := fmt.Sprintf("10.1.0.9:%d", from+i)
		got := r.container(net1, udp(client, vip+":53", "x"))
		if to := got.dst.Addr().String(); to == good {
			r.tunnel(net1, nodeB, udp(good+":53", client, "an answer"))
		} else {
			r.tunnel(net1, nodeB, icmpError(bad, got.frame))
		}
	}
}

// A backend is not reported if it succeeds now and then, or if all other backends fail too.
func TestNoFalseSuspects(t *testing.T) {
	r := newRig(t)
	r.setService(ejecting(3), backend(bad), backend(good))
	w := r.watch()
	for i := range 20 {
		r.call(20000+i, func(string) uint8 { return rst | ack }) // a port that no task has
	}
	for i := range 20 {
		r.call(30000+i, func(to string) uint8 {
			if to == bad && i%4 < 2 {
				return rst | ack
			}
			return syn | ack
		})
	}
	r.setService(func(s *ipvs.Service) { s.Algorithm = ipvs.RoundRobin }, backend(bad), backend(good))
	for i := range 20 {
		r.call(40000+i, refuses(rst|ack))
	}
	// A later report proves that all earlier ones have been read.
	r.setService(ejecting(3), backend(bad), backend("10.1.0.4"))
	for i := range 20 {
		r.call(50000+i, func(to string) uint8 {
			if to == "10.1.0.4" {
				return rst | ack
			}
			return syn | ack
		})
	}
	if s := w.await(t, "refusals"); s.Addr.String() != "10.1.0.4" {
		t.Errorf("noticed %+v", w.suspects())
	}
}

// An ICMP error for a closed port counts only if the backend itself sends it. A container can quote any packet that it has sent or guessed.
func TestForgedICMPErrorsAreIgnored(t *testing.T) {
	for name, proto := range map[string]func(client string) frame{
		"TCP": func(client string) frame { return tcp(client, vip+":80", syn) },
		"UDP": func(client string) frame { return udp(client, vip+":53", "x") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.setService(ejecting(3), backend(bad), backend(good))
			w := r.watch()
			send := func(from int, asked func(got result)) {
				for i := range 20 {
					asked(r.container(net1, proto(fmt.Sprintf("10.1.0.9:%d", from+i))))
				}
			}
			works := func(got result) {
				answer := udp(got.dst.String(), got.src.String(), "x")
				if got.proto == 6 {
					answer = tcp(got.dst.String(), got.src.String(), syn|ack)
				}
				r.tunnel(net1, nodeB, answer)
			}
			send(20000, func(got result) {
				if got.dst.Addr().String() != bad {
					works(got)
					return
				}
				r.container(net1, icmpError("10.1.0.9", got.frame))        // the client itself
				r.container(net1, icmpError("10.1.0.66", got.frame))       // another container
				r.tunnel(net1, nodeB, icmpError("203.0.113.1", got.frame)) // and a host behind another node
			})
			// A later report proves that all earlier ones have been read.
			send(30000, func(got result) {
				if got.dst.Addr().String() == bad {
					works(got)
				} else {
					r.tunnel(net1, nodeB, icmpError(good, got.frame))
				}
			})
			if s := w.await(t, "closed ports"); s.Addr.String() != good {
				t.Errorf("noticed %+v", w.suspects())
			}
		})
	}
}

// A client can provoke refusals and resets. They must not count against a backend that works for other clients.
func TestFailuresOfASingleClientAreIgnored(t *testing.T) {
	r := newRig(t)
	r.setService(ejecting(3), backend(bad), backend(good))
	w := r.watch()
	call := func(client string, from, n int, answer func(to string) uint8) {
		for i := range n {
			c := fmt.Sprintf("%s:%d", client, from+i)
			to := r.container(net1, tcp(c, vip+":80", syn)).dst.Addr().String()
			r.tunnel(net1, nodeB, tcp(to+":80", c, answer(to)))
		}
	}
	call("10.1.0.9", 20000, 4, accepts)
	call("10.1.0.66", 20000, 20, refuses(rst|ack))
	refusesInstead := func(to string) uint8 { return refuses(rst | ack)(map[string]string{good: bad}[to]) }
	for i := range 10 { // two clients
		call("10.1.0.9", 30000+10*i, 2, refusesInstead)
		call("10.1.0.66", 30000+10*i, 2, refusesInstead)
	}
	if s := w.await(t, "what two clients say"); s.Addr.String() != good {
		t.Errorf("noticed %+v", w.suspects())
	}
}

// An attacker can forge a client's address and send a wrong acknowledgement, so that the backend resets the connection. That must not eject the backend.
func TestFailuresOfForgedClientsAreIgnored(t *testing.T) {
	const first, second = "10.255.0.2:80", "10.255.0.3:80"
	r := newRig(t)
	s := publishedState(nodeA, ipvs.TCP, backend(first), backend(second))
	ejecting(3)(&s.Services[0])
	r.set(s)
	w := r.watch()
	call := func(client, failing string, completes bool) {
		to := r.underlay(tcp(client, nodeA+":8080", syn)).dst.String()
		r.container(mesh, tcp(to, client, syn|ack))
		answer := tcp(client, nodeA+":8080", ack)
		if !completes && to == failing {
			answer.ack += 7
		}
		r.underlay(answer)
		if to == failing {
			r.container(mesh, tcp(to, client, rst))
		} else {
			r.container(mesh, withPayload(tcp(to, client, ack), "hello"))
		}
	}
	for i := range 40 {
		call(fmt.Sprintf("198.51.100.%d:41000", i+1), first, false)
	}
	for i := range 40 { // a later report proves that all earlier ones have been read
		call(fmt.Sprintf("203.0.113.%d:41000", i+1), second, true)
	}
	if s := w.await(t, "resets of real clients"); netip.AddrPortFrom(s.Addr, s.Port).String() != second {
		t.Errorf("noticed %+v", w.suspects())
	}
}

func ejectedBackend(s string) ipvs.Backend {
	b := backend(s)
	b.Ejected = true
	return b
}

func TestEjectedBackendKeepsConnections(t *testing.T) {
	r := newRig(t)
	for n, algorithm := range ipvs.Algorithms() {
		t.Run(string(algorithm), func(t *testing.T) {
			from := 10000 * (n + 1)
			change := func(s *ipvs.Service) { ejecting(3)(s); s.Algorithm = algorithm }
			r.setService(change, backend("10.1.0.4"))
			r.setService(change, backend(bad), backend(good)) // both start without history
			var old []string
			for i := range 40 {
				client := fmt.Sprintf("10.1.0.9:%d", from+i)
				if r.container(net1, tcp(client, vip+":80", syn)).dst.Addr().String() == bad {
					old = append(old, client)
				}
			}
			r.setService(change, ejectedBackend(bad), backend(good))
			if got := r.spread("10.1.0.9", from+1000, 30); got[bad] != 0 {
				t.Errorf("new ones: %v", got)
			}
			for _, client := range old {
				is(t, "an old one", r.container(net1, tcp(client, vip+":80", ack)), container, client, bad+":80")
			}
			// A retransmitted SYN is balanced again.
			if len(old) == 0 {
				t.Fatal("it never got any")
			}
			is(t, "again", r.container(net1, tcp(old[0], vip+":80", syn)), container, old[0], good+":80")
			r.setService(change, ejectedBackend(bad))
			if got := r.spread("10.1.0.9", from+2000, 5); got[bad] != 5 {
				t.Errorf("as the only one: %v", got)
			}
		})
	}
}

// A backend that returns is on probation: one more failure ejects it again, unless a connection succeeds first.
func TestReturnedBackendIsOnProbation(t *testing.T) {
	for name, first := range map[string]uint8{"fails": rst | ack, "works": syn | ack} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.setService(ejecting(3), ejectedBackend(bad), backend(good))
			r.call(20000, accepts)
			r.setService(ejecting(3), backend(bad), backend(good))
			w := r.watch()
			r.call(20001, refuses(first))
			r.call(20002, refuses(first))
			want := 3 // the threshold of consecutive failures
			if first == syn|ack {
				for i := range 10 {
					r.call(20010+i, refuses(rst|ack))
				}
			}
			if s := w.await(t, "a failure"); s.Addr.String() != bad || s.Count != want || s.Worked != (first == syn|ack) {
				t.Errorf("noticed %+v, want count %d", s, want)
			}
		})
	}
}

func TestOnlyBackendOfAZoneIsReported(t *testing.T) {
	r := newRig(t)
	w := r.watch()
	near, far := backend(bad), backend(good)
	far.Distant = true
	r.setService(ejecting(3), near)
	if _, next := r.b.failingZones(); !next.IsZero() {
		t.Error("a service without zones is checked again")
	}
	r.setService(ejecting(3), near, far)
	other := func(port string, flags uint8) {
		r.container(net1, tcp("10.1.0.8:"+port, vip+":80", syn))
		r.tunnel(net1, nodeB, tcp(bad+":80", "10.1.0.8:"+port, flags))
	}
	other("20000", syn|ack)
	for i := range 6 {
		if to := r.call(20000+i, refuses(rst|ack)); to != bad {
			t.Fatalf("a connection goes to %s, in another zone", to)
		}
	}
	if got, _ := r.b.failingZones(); len(got) > 0 {
		t.Errorf("got %+v, although only one client fails", got)
	}
	other("20001", rst|ack)
	if s := w.await(t, "refusals"); s.Addr.String() != bad || s.Failure != ipvs.NoAnswer || s.Key.VIP.String() != vip {
		t.Errorf("noticed %+v", s)
	}
	near.Ejected = true
	r.setService(ejecting(3), near, far)
	if to := r.call(30000, accepts); to != good {
		t.Errorf("a connection goes to %s, which is ejected", to)
	}
}
