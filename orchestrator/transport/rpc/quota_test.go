package rpc

import (
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// closing records whether the quota has closed the connection.
type closing struct {
	net.Conn
	closed bool
}

func (c *closing) Close() error { c.closed = true; return nil }

// TestQuotaAgainstModel compares the quota with a plain list, with random connections.
func TestQuotaAgainstModel(t *testing.T) {
	type entry struct {
		peer  string
		since time.Time
		conn  *closing
		place *slot
	}
	seeds := uint64(50)
	if testing.Short() {
		seeds = 5
	}
	for seed := range seeds {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			q := &quota{perPeer: 1 + rng.IntN(4), total: rng.IntN(8), grace: time.Duration(rng.IntN(2)) * 5 * time.Second}
			var open []entry
			for range 300 {
				time.Sleep(time.Duration(rng.IntN(3)) * time.Second)
				if len(open) > 0 && rng.IntN(3) == 0 {
					i := rng.IntN(len(open))
					open[i].place.release()
					open[i].place.release()
					open = slices.Delete(open, i, i+1)
					continue
				}
				peer := string(rune('a' + rng.IntN(4)))
				same := 0
				for _, e := range open {
					if e.peer == peer {
						same++
					}
				}
				crowded := same >= q.perPeer
				room, victim := !crowded && (q.total == 0 || len(open) < q.total), -1
				if !room && q.grace > 0 {
					victim = slices.IndexFunc(open, func(e entry) bool {
						return time.Since(e.since) >= q.grace && (!crowded || e.peer == peer)
					})
				}
				e := entry{peer: peer, since: time.Now(), conn: &closing{}}
				e.place = q.acquire(peer, e.conn)
				if want := room || victim >= 0; (e.place != nil) != want {
					t.Fatalf("seed %d: slot for %s: %v, want %v", seed, peer, e.place != nil, want)
				}
				if victim >= 0 {
					if !open[victim].conn.closed {
						t.Fatalf("seed %d: the oldest connection was not closed", seed)
					}
					open = slices.Delete(open, victim, victim+1)
				}
				if e.place != nil {
					open = append(open, e)
				}
				if slices.ContainsFunc(open, func(e entry) bool { return e.conn.closed }) {
					t.Fatalf("seed %d: a connection with a slot was closed", seed)
				}
			}
			for _, e := range open {
				e.place.release()
			}
			if len(q.peers) > 0 || q.slots.Len() > 0 {
				t.Errorf("seed %d: %d peers and %d slots are left", seed, len(q.peers), q.slots.Len())
			}
		})
	}
}

func TestSourceOf(t *testing.T) {
	for in, want := range map[string]string{
		"192.0.2.1:5":             "192.0.2.1",
		"[::ffff:192.0.2.1]:5":    "192.0.2.1",
		"[2001:db8::1]:5":         "2001:db8::/64",
		"[2001:db8::2:0:0:1]:5":   "2001:db8::/64",
		"[2001:db8:0:1::1]:5":     "2001:db8:0:1::/64",
		"[fe80::1%eth0]:5":        "fe80::/64",
		"node1:2377":              "node1",
		"something of a test net": "something of a test net",
	} {
		if got := sourceOf(text(in)); got != want {
			t.Errorf("key of %s is %s, want %s", in, got, want)
		}
	}
}

type text string

func (text) Network() string  { return "test" }
func (a text) String() string { return string(a) }
