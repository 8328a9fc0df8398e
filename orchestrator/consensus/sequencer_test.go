package consensus

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// number creates a config whose name is the number of configs, as far as tx knows them. Its name differs in any case, so only the
// check of the read can keep two from having the same number.
func number(tx *store.Tx) error {
	c := createConfig(store.NewID()).Changes[0].Object.(*store.Config)
	c.Spec.Labels["number"] = strconv.Itoa(len(tx.Configs()))
	tx.Create(c)
	return nil
}

func TestTransactionsAreSerializableAndRunOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, each = 9, 15
		c := newCluster(t, 3)
		var all sync.WaitGroup
		var left atomic.Int32
		left.Store(clients)
		for i := range clients {
			all.Go(func() {
				defer left.Add(-1)
				for range each {
					p := c.peers[i%3]
					long, cancel := context.WithTimeout(t.Context(), time.Minute)
					if err := store.Transact(long, p.store, p, number); err != nil {
						t.Error(err)
					}
					cancel()
				}
			})
		}
		for rng := rand.New(rand.NewPCG(1, 1)); left.Load() > 0; time.Sleep(time.Duration(rng.IntN(900)) * time.Millisecond) {
			c.peers[rng.IntN(3)].transferNow() // proposals in transit are sent twice
		}
		all.Wait()
		p := c.peers[0]
		noError(t, p.Barrier(ctx(t)))
		numbers := map[string]bool{}
		p.store.View(func(v *store.View) {
			for _, c := range v.Configs() {
				numbers[c.Spec.Labels["number"]] = true
			}
		})
		if len(numbers) != clients*each || count(p.store) != clients*each {
			t.Errorf("%d configs have %d numbers, want %d of both", count(p.store), len(numbers), clients*each)
		}
	})
}

// Clients at the leader would always be faster than one at a follower.
func TestSecondAttemptSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead := c.leader(c.peers...)
		follower := c.others(lead)[0]
		busy, stop := context.WithCancel(t.Context())
		var rivals sync.WaitGroup
		for range 4 {
			rivals.Go(func() {
				for busy.Err() == nil {
					store.Transact(busy, lead.store, lead, number)
				}
			})
		}
		for range 5 {
			attempts := 0
			noError(t, store.Transact(ctx(t), follower.store, follower, func(tx *store.Tx) error { attempts++; return number(tx) }))
			if attempts > 2 {
				t.Errorf("a transaction has needed %d attempts", attempts)
			}
		}
		stop()
		rivals.Wait()
	})
}

func TestPlaceIsReleasedOrExpires(t *testing.T) {
	for name, gone := range map[string]bool{"released": false, "expired": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				lead := c.leader(c.peers...)
				follower := c.others(lead)[0]
				noError(t, store.Transact(ctx(t), lead.store, lead, number)) // the follower learns of it a little later
				attempts := 0
				noError(t, store.Transact(ctx(t), follower.store, follower, func(tx *store.Tx) error {
					attempts++
					if attempts == 1 {
						return number(tx)
					}
					if gone {
						c.network.Part(lead.id, follower.id)
					}
					return nil
				}))
				began := time.Now()
				noError(t, store.Transact(ctx(t), lead.store, lead, number))
				if waited := time.Since(began); attempts != 2 || (waited > time.Second/2) != gone {
					t.Errorf("after %d attempts, the next transaction has waited for %v", attempts, waited)
				}
			})
		})
	}
}

func TestForgottenWritesAreStale(t *testing.T) {
	s := newSequencer(1, 0)
	run := func(read, written, index uint64) outcome {
		f := &store.Footprint{Transaction: index, Index: read, Reads: store.Queries{1}, Writes: store.Queries{written}}
		o, err := s.run(t.Context(), f, func() (outcome, error) { return outcome{Index: index}, nil })
		noError(t, err)
		return o
	}
	run(0, 1, 1)
	for i := uint64(2); i < 3*rememberedWrites; i++ {
		if o := run(i-1, i, i); o.Code != "" {
			t.Fatal("a current read is", o.Code)
		}
	}
	if o := run(0, 2, 0); o.Code != codeStale || len(s.recent)+len(s.older) > 2*rememberedWrites {
		t.Errorf("an early read is %q, and %d writes are known", o.Code, len(s.recent)+len(s.older))
	}
}
