package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
)

var (
	sleepCycles = flag.Int("e2e.sleeps", 0, "how often the guestbook sleeps and wakes in TestSleepDrill")
	sleepSeed   = flag.Uint64("e2e.sleep-seed", 1, "seed of TestSleepDrill")
)

const (
	guestbookURL = "http://guestbook.internal/"
	// sleepGrid is the interval at whose multiples the leader puts services to sleep.
	sleepGrid = 500 * time.Millisecond
)

// sleepDrill is a lab of three managers with examples/guestbook.
type sleepDrill struct {
	*cluster
	random  *rand.Rand
	all     []lab.NodeInfo
	callers sync.WaitGroup
	sent    int

	mu           sync.Mutex
	acknowledged []string
}

// TestSleepDrill lets the guestbook and its database sleep and wake. About twelve of the cycles have a fault, and only they may lose requests.
func TestSleepDrill(t *testing.T) {
	if *sleepCycles == 0 {
		t.Skip("make test-long STEP=sleep runs this test, and so does -e2e.sleeps")
	}
	requireMachine(t)
	c := up(t, labname.Of("e2enap"), "--nodes", "3", "--managers", "3")
	c.must("meshctl", "lab", "load", "--name", c.name, guestbookBases)
	c.typed("echo sesame | docker secret create guestbook-password -",
		"meshctl stack deploy --detach=false --build --quiet "+
			"-c ../../../examples/guestbook/compose.yaml -c testdata/sleeping-guestbook.yml guestbook")
	d := &sleepDrill{cluster: c, random: rand.New(rand.NewPCG(*sleepSeed, 0)), all: c.nodes()}
	defer d.callers.Wait()
	every := max(3, (*sleepCycles+6)/12)
	for cycle := 1; cycle <= *sleepCycles && !t.Failed(); cycle++ {
		began := time.Now()
		d.bothAsleep()
		if cycle%every == 0 {
			d.fault(cycle / every)
		} else {
			d.visitors()
		}
		t.Logf("cycle %d took %.1fs; %d of %d writes are acknowledged", cycle, time.Since(began).Seconds(), len(d.acknowledged), d.sent)
	}
	if !t.Failed() {
		d.withoutQuorum()
	}
	d.checkEntries()
}

func (d *sleepDrill) bothAsleep() {
	d.t.Helper()
	d.asleep("guestbook_web")
	d.asleep("guestbook_db")
}

func (d *sleepDrill) upTo(limit time.Duration) time.Duration {
	return time.Duration(d.random.Int64N(int64(limit)))
}

// write starts some writes through random nodes, at random times within spread.
func (d *sleepDrill) write(ctx context.Context, spread time.Duration, failed func(string, ...any)) {
	for range 1 + d.random.IntN(4) {
		d.sent++
		entry, delay := fmt.Sprint("entry", d.sent), d.upTo(spread)
		addr := d.all[d.random.IntN(len(d.all))].Address + []string{":80", ":8080"}[d.random.IntN(2)]
		d.callers.Go(func() {
			time.Sleep(delay)
			began := time.Now()
			if got := d.browse(ctx, addr, guestbookURL, entry); !strings.HasPrefix(got, "201 ") {
				failed("%s, sent to %s at %s, failed after %v: %s", entry, addr, began.Format(time.StampMilli), time.Since(began), got)
				return
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			d.acknowledged = append(d.acknowledged, entry)
		})
	}
}

// visitors wakes the guestbook, and mostly calls again while it falls asleep.
func (d *sleepDrill) visitors() {
	d.write(d.t.Context(), 300*time.Millisecond, d.t.Errorf)
	d.callers.Wait()
	switch d.random.IntN(3) {
	case 0: // while the leader asks the nodes
		time.Sleep(time.Until(time.Now().Add(time.Second + d.upTo(sleepGrid)).Truncate(sleepGrid).Add(sleepGrid + d.upTo(30*time.Millisecond))))
	case 1:
		d.awaitStopping()
	default:
		return
	}
	d.write(d.t.Context(), 10*time.Millisecond, d.t.Errorf)
	d.callers.Wait()
}

// awaitStopping returns as soon as the tasks of one of the services are told to stop.
func (d *sleepDrill) awaitStopping() {
	service := []string{"guestbook_web", "guestbook_db"}[d.random.IntN(2)]
	eventually.Within(patience).Every(20*time.Millisecond).True(d.t, service+" stops", func() bool { return len(d.tasks("node1", service)) == 0 })
}

// fault causes the nth fault, and returns when the guestbook works again. Twelve in a row combine each kind with each moment.
func (d *sleepDrill) fault(n int) {
	kind := []string{"crash of the leader", "power cut of the database", "power cut of the leader"}[n%3]
	moment := []string{"awake", "asleep", "waking", "falling asleep"}[n%4]
	victim := d.leader("node1")
	if kind == "power cut of the database" {
		victim = strings.Fields(d.mustDocker("node1", "service", "ps", "--format", "{{.Node}}", "guestbook_db"))[0]
	}
	ctx, giveUp := context.WithCancel(d.t.Context())
	defer giveUp()
	switch moment {
	case "waking":
		d.write(ctx, time.Millisecond, d.t.Logf)
		time.Sleep(d.upTo(300 * time.Millisecond))
	case "awake", "falling asleep":
		d.write(ctx, time.Millisecond, d.t.Errorf)
		if d.callers.Wait(); moment != "awake" {
			d.awaitStopping()
		}
	}
	d.t.Logf("%s: %s on %s while %s", time.Now().Format(time.StampMilli), kind, victim, moment)
	if kind == "crash of the leader" {
		d.signal(victim, lab.Meshd, syscall.SIGKILL)
	} else {
		d.power("kill", victim)
	}
	d.write(ctx, 2*time.Second, d.t.Logf)
	witness := d.all[slices.IndexFunc(d.all, func(n lab.NodeInfo) bool { return n.Name != victim })].Name
	eventually.Within(patience).Every(sleepGrid).True(d.t, "another node leads", func() bool { return !slices.Contains([]string{"", victim}, d.leader(witness)) })
	d.power("start", victim)
	d.awaitRecovery()
	giveUp() // a connection to a node that has lost power hangs
	d.callers.Wait()
}

func (d *sleepDrill) power(verb string, nodes ...string) {
	for _, node := range nodes {
		d.must("meshctl", "lab", verb, "--name", d.name, node)
	}
}

func (d *sleepDrill) awaitRecovery() {
	d.eventually("all nodes serve the guestbook", func() (err error) {
		for _, n := range d.all {
			if got := d.browse(d.t.Context(), n.Address+":80", guestbookURL, ""); !strings.HasPrefix(got, "200 ") {
				return fmt.Errorf("%s: %s", n.Name, got)
			}
			err = errors.Join(err, readyNodes(d.cluster, n.Name, len(d.all)))
		}
		return err
	})
}

// withoutQuorum checks that callers get an error after mesh.idle.wait, and that the guestbook wakes when the managers are back.
func (d *sleepDrill) withoutQuorum() {
	d.bothAsleep()
	d.power("kill", "node2", "node3")
	began := time.Now()
	for port, want := range map[string]string{":80": "503 ", ":8080": "connection refused"} {
		d.callers.Go(func() {
			got := d.browse(d.t.Context(), d.all[0].Address+port, guestbookURL, "")
			d.t.Logf("without a quorum, a caller of %s gets after %.0fs: %s", port, time.Since(began).Seconds(), got)
			if !strings.Contains(got, want) {
				d.t.Errorf("want %q", want)
			}
		})
	}
	d.callers.Wait()
	d.power("start", "node2", "node3")
	d.awaitRecovery()
}

// checkEntries checks that the database has each acknowledged entry exactly once.
func (d *sleepDrill) checkEntries() {
	r := d.meshctl("node1", "service", "exec", "guestbook_db", "psql", "-Atc", "SELECT message FROM entries GROUP BY message HAVING count(*) = 1")
	stored := strings.Fields(r.out)
	if wrong := slices.DeleteFunc(d.acknowledged, func(entry string) bool { return slices.Contains(stored, entry) }); len(wrong) > 0 {
		d.t.Errorf("lost or repeated: %q\n%v", wrong, r)
	}
	if d.t.Failed() {
		d.t.Log(d.docker("node1", "stack", "ps", "--no-trunc", "guestbook"))
		for _, service := range []string{"guestbook_web", "guestbook_db"} {
			d.t.Log(d.docker("node1", "service", "logs", "--timestamps", "--since", "30s", service))
		}
	}
}
