package meshd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

var (
	faultSeeds = flag.Uint64("managers.seeds", long.Size[uint64](3, 10), "how many clusters go through faults, from -sim.seed on")
	faultSteps = flag.Int("managers.steps", 12, "faults in each cluster")
)

// recoveryTime is how long writes may fail while a majority of the managers is healthy.
const recoveryTime = 15 * time.Second

// Three managers go through absences, restarts, changes of roles and of the unlock key, and faults of their disks, while clients send
// conflicting requests through all of them.
//
// Safety: the history is linearisable, no two conflicting requests succeed, no reference dangles, and the replicas are equal.
// Liveness: writes succeed within recoveryTime while a majority is healthy, and each manager restarts and drops its old keys.
func TestManagersUnderFaults(t *testing.T) {
	for seed := *simSeed; seed < *simSeed+scaled(*faultSeeds); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			h := &history{versions: map[string]uint64{}}
			synctest.Test(t, func(t *testing.T) {
				f := &faults{simulation: newSimulation(t, seed, 3, 0, withDisks), written: map[string]bool{}}
				defer f.close()
				stop := f.startClients(h)
				defer stop()
				for range *faultSteps {
					f.step()
					f.check()
				}
				stop()
				f.finish()
			})
			h.check(t)
		})
	}
}

func withDisks(s *simulation) { s.unlockKeys = &simKeys{} }

// faults disturbs the managers. It belongs to the test's goroutine.
type faults struct {
	*simulation
	// written has the names of the configs whose creation was acknowledged.
	written map[string]bool
	slowest time.Duration
}

// startClients starts clients of registers, and a racer. stop waits for them, and may be called more than once.
func (f *faults) startClients(h *history) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	repeat := func(rng *rand.Rand, pause time.Duration, fn func()) {
		clients.Go(func() {
			for ctx.Err() == nil {
				fn()
				<-time.After(time.Duration(rng.Int64N(int64(pause))))
			}
		})
	}
	for id := range 3 {
		c := client{simulation: f.simulation, history: h, rng: rand.New(rand.NewPCG(f.rng.Uint64(), 4)), id: id}
		repeat(c.rng, 2*time.Second, c.call)
	}
	r := f.newRacer()
	repeat(r.rng, 3*time.Second, func() { r.run(races()[r.rng.IntN(len(races()))]) })
	return func() {
		cancel()
		clients.Wait()
	}
}

// step disturbs one manager, which is often the leader. The next step begins as soon as the fault has ended.
func (f *faults) step() {
	n := f.nodes[f.rng.IntN(len(f.nodes))]
	if lead := f.leader(); lead != nil && f.rng.IntN(2) == 0 {
		n = lead
	}
	switch f.rng.IntN(9) {
	case 0:
		f.note("%s is absent", n.name)
		n.crash()
		f.fallBehind(n)
		n.start()
	case 1:
		f.note("%s restarts", n.name)
		n.stop()
		n.start()
		f.expectWrites()
	case 2:
		f.cutOff(n)
	case 3:
		f.changeRole(n)
	case 4:
		f.changeLock()
	default:
		f.harmDisk(n, []diskState{diskSlow, diskHung, diskFull}[f.rng.IntN(3)])
		f.expectWrites(n)
		if f.rng.IntN(2) == 0 {
			f.fallBehind(n)
		}
		if f.rng.IntN(3) == 0 {
			f.note("%s loses power", n.name)
			n.crash()
			n.start()
		}
		n.disk.set(diskHealthy, 0)
	}
	f.pause(2 * time.Second)
}

func (f *faults) note(format string, args ...any) {
	f.Helper()
	f.Logf(time.Now().Format("04:05.000 ")+format, args...)
}

func (f *faults) pause(limit time.Duration) { <-time.After(time.Duration(f.rng.Int64N(int64(limit)))) }

func (f *faults) harmDisk(n *simNode, state diskState) {
	delay := []time.Duration{100, 400, 900, 2000, 4500}[f.rng.IntN(5)] * time.Millisecond
	f.note("the disk of %s is %s (%v), leader: %t", n.name, state, delay, n.control().IsLeader())
	n.disk.set(state, delay)
}

// write reports whether a manager has acknowledged a new config.
func (f *faults) write(ctx context.Context, via *simNode, name string) bool {
	spec := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte("x")}
	status, _ := via.call(ctx, http.MethodPost, "/configs/create", spec, nil)
	return status == http.StatusCreated
}

// expectWrites fails the test unless each of the managers that are not excepted takes a write within recoveryTime.
func (f *faults) expectWrites(except ...*simNode) {
	f.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), recoveryTime)
	defer cancel()
	names := make([]string, len(f.nodes))
	var all sync.WaitGroup
	for i, n := range f.nodes {
		all.Go(func() {
			for names[i] == "" && ctx.Err() == nil && !slices.Contains(except, n) {
				if name := "written" + store.NewID(); f.write(ctx, n, name) {
					names[i] = name
				}
				<-time.After(10 * time.Millisecond)
			}
		})
	}
	all.Wait()
	for i, n := range f.nodes {
		if names[i] != "" {
			f.written[names[i]] = true
		} else if !slices.Contains(except, n) {
			for _, m := range f.live() {
				s := m.Stats()
				f.Logf("term %d, entries %d, applied %d, leader %q, trouble: %v", s.Term, s.LastIndex, s.AppliedIndex, s.Leader, m.Trouble())
			}
			f.Fatalf("%s has taken no write for %v", n.name, recoveryTime)
		}
	}
	f.slowest = max(f.slowest, time.Since(began))
}

// fallBehind writes through the others until they have compacted what a manager has missed.
func (f *faults) fallBehind(n *simNode) {
	f.Helper()
	if state, _, _ := n.disk.get(); state == diskSlow { // it may lead, and then each write takes seconds
		f.expectWrites(n)
		return
	}
	for range 10 {
		f.expectWrites(n)
	}
	<-time.After(2 * time.Second)
}

// cutOff parts a manager from the others. A leader still appends entries, which will conflict with those of its successor.
func (f *faults) cutOff(n *simNode) {
	f.note("%s is cut off, leader: %t", n.name, n.control().IsLeader())
	for _, o := range f.nodes {
		f.network.Part(n.name, o.name)
	}
	var lost sync.WaitGroup
	term := n.control().AsLeader()
	for range f.rng.IntN(80) {
		lost.Go(func() { term.Propose(f.ctx(), store.Batch{Time: time.Now()}) })
	}
	lost.Wait()
	f.fallBehind(n)
	f.network.JoinAll()
}

// changeRole demotes a manager, usually while the disk of another one is slow, and promotes it again.
func (f *faults) changeRole(n *simNode) {
	f.expectWrites()
	other := f.nodes[(slices.Index(f.nodes, n)+1+f.rng.IntN(2))%len(f.nodes)]
	f.note("%s is demoted, leader: %t", n.name, n.control().IsLeader())
	f.setRole(n, swarm.NodeRoleWorker)
	if f.rng.IntN(4) > 0 {
		f.harmDisk(other, diskSlow)
		f.pause(20 * time.Second)
		other.disk.set(diskHealthy, 0)
	}
	f.expectWrites(n)
	f.awaitMember(n, false)
	if lead := f.awaitLeader(); f.rng.IntN(2) == 0 { // of two managers, the leader can only hand over to the slow one
		f.harmDisk(f.nodes[slices.IndexFunc(f.nodes, func(o *simNode) bool { return o != n && o != lead })], diskSlow)
		f.note("%s hands over", lead.name)
		for range 4 {
			_ = lead.control().TransferLeadership(f.ctx())
		}
		for _, o := range f.nodes {
			o.disk.set(diskHealthy, 0)
		}
		f.expectWrites(n)
	}
	f.note("%s is promoted", n.name)
	f.promote(n)
}

// changeLock turns autolock on or off, or rotates the unlock key.
func (f *faults) changeLock() {
	f.expectWrites()
	via, on := f.awaitLeader(), f.rng.IntN(4) > 0
	f.note("autolock is set to %t", on)
	var c swarm.Swarm
	via.call(f.ctx(), http.MethodGet, "/swarm", nil, &c)
	c.Spec.EncryptionConfig.AutoLockManagers = on
	path := fmt.Sprintf("/swarm/update?version=%d&rotateManagerUnlockKey=%t", c.Version.Index, on)
	if status, text := via.call(f.ctx(), http.MethodPost, path, c.Spec, nil); status != http.StatusOK {
		f.Fatalf("autolock is refused: %s", text)
	}
	f.unlockKeys.all = append(f.unlockKeys.all, f.unlockKey(via))
}

func (f *faults) unlockKey(n *simNode) (key certs.UnlockKey) {
	var err error
	n.control().Store().View(func(v *store.View) { key, err = certs.ParseUnlockKey(v.Cluster().UnlockKey) })
	f.must(err)
	return key
}

// finish checks the managers after all faults have ended, and that each of them could be the only survivor.
func (f *faults) finish() {
	f.expectWrites()
	for _, n := range f.nodes {
		eventually.Within(time.Minute).Every(time.Second).True(f, n.name+" has only the newest data key", func() bool {
			vault, err := certs.OpenVault(node.Dir(n.dir).Raft(), f.unlockKey(n), false)
			return err == nil && vault.DropOldKeys(func() error { return errors.New("it has old keys") }) == nil
		})
		n.crash()
	}
	for _, n := range f.nodes {
		n.start()
	}
	f.expectWrites()
	f.check()
	f.same()
	for _, n := range f.nodes {
		n.crash()
	}
	n := f.nodes[f.rng.IntN(len(f.nodes))]
	f.must(consensus.ForceNewCluster(consensus.Config{Dir: node.Dir(n.dir).Raft(), Vault: n.vault, NodeID: n.id, Addr: n.addr.String()}))
	n.start()
	f.must(n.control().Barrier(f.ctx()))
	n.control().Store().View(func(v *store.View) {
		for _, c := range v.Configs() {
			delete(f.written, c.Spec.Name)
		}
	})
	if len(f.written) > 0 {
		f.Errorf("%d acknowledged writes are lost", len(f.written))
	}
	f.Logf("the longest wait for writes took %v", f.slowest)
}
