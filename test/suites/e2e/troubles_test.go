package e2e

import (
	"cmp"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/features/alerts/alertsapi"
	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

var allTroubles = flag.Bool("e2e.troubles", false, "run TestTroubles, which takes a quarter of an hour")

const (
	// listLimit is the time within which each trouble has to be in the list.
	listLimit = time.Minute
	// takeoverTime exceeds the time for which a new leader keeps problems that it does not find itself.
	takeoverTime = 20 * time.Second
	// echoTime exceeds the delays of the drill's channel.
	echoTime = 4 * time.Second
)

// TestTroubles causes one trouble after the other. Each has to be one problem within a minute, and to give one message and one all-clear.
func TestTroubles(t *testing.T) {
	if long.Only(t); !*allTroubles {
		t.Skip("make test-long STEP=problems runs this test")
	}
	requireMachine(t)
	c, disk := prepare(t, labname.Of("e2etroubles")), smallDisk(t)
	c.wrap(lab.Engine)("node4", "--data-root="+disk)
	c.env = append(c.env, "DISK="+disk, "FILES="+t.TempDir())
	c.up("--nodes", "4", "--managers", "3")
	c.loadSample()
	in := c.subscribe("--wait 3s --interval 2s")
	c.env = append(c.env, "SERVER="+in.addr, "MESHD_LAB="+c.name)
	for _, tr := range slices.Concat(taskTroubles(), deployTroubles(), webTroubles(), storageTroubles(), clusterTroubles()) {
		t.Run(tr.name, func(t *testing.T) {
			d := newDrill(c.sub(t), in)
			if len(d.stale) > 0 && !c.t.Failed() {
				t.Errorf("the list has %+v before the trouble", d.stale)
			}
			defer d.tidy()
			d.play(tr)
		})
	}
}

// incident is one kind of trouble.
type incident struct {
	// reason is that of the problem, and says is a regular expression for its text.
	name, reason, says string
	// setup is optional.
	setup, cause, cure func(*drill)
	// beforeMessage and afterMessage end the leader's meshd at that moment, unless they are zero.
	beforeMessage, afterMessage syscall.Signal
	// aftermath is how long nothing may follow the all-clear, in addition to echoTime.
	aftermath time.Duration
}

// drill follows the list and the messages during one trouble.
type drill struct {
	*cluster
	inbox *inbox
	// stale has the problems that were there before, which do not count.
	stale report.Problems
	// problem is the first that was listed. listed has the IDs of all, and events those of the messages about the first.
	problem        report.OpenProblem
	listed, events []string
	// message is the last one about the problem.
	message send.Item
}

func newDrill(c *cluster, in *inbox) *drill {
	return &drill{cluster: c, inbox: in, stale: c.openProblems()}
}

func (d *drill) play(tr incident) {
	t := d.t
	if tr.setup != nil {
		tr.setup(d)
	}
	d.stays(false, 0)
	var once sync.Once
	cure := func() { once.Do(func() { tr.cure(d) }) }
	defer cure()
	began := time.Now()
	tr.cause(d)
	d.until("the problem is listed", d.look)
	took := time.Since(began)
	t.Logf("time to the list: %.0fs: %s: %s", took.Seconds(), d.problem.Reason, d.problem.Summary)
	if took > listLimit {
		t.Errorf("the problem was listed after %v, want at most %v", took, listLimit)
	}
	d.changeLeader(tr.beforeMessage)
	d.until("the message has arrived", func() bool { d.stays(true, 0); return len(d.events) > 0 })
	if m := d.message; m.Reason != tr.reason || !regexp.MustCompile(tr.says).MatchString(m.Text) || m.Advice == "" {
		t.Errorf("got the message %+v, want the reason %s, the text %q and advice", m, tr.reason, tr.says)
	}
	if r := d.meshctl("node1", "problem", "ls", "-q"); !strings.Contains(r.out, d.problem.ID) {
		t.Errorf("problem ls: %v, want %s", r, d.problem.ID)
	}
	if tr.afterMessage != 0 {
		d.until("the delivery is recorded", func() bool { // until then, a new leader may repeat it
			var channels []alertsapi.Channel
			d.fetch(alertsapi.List.Path, &channels)
			return channels[0].Sent.After(began)
		})
		d.changeLeader(tr.afterMessage)
	}
	d.hasSent(send.Opened)
	cure()
	d.until("the all-clear has arrived", func() bool { return !d.look() && slices.Contains(d.events, send.Closed) })
	d.stays(false, tr.aftermath)
	d.hasSent(send.Opened, send.Closed)
}

// look reads the list and the inbox, and reports whether the problem is open. Any other problem or message fails the test.
func (d *drill) look() (open bool) {
	d.t.Helper()
	isStale := func(id string) bool {
		return slices.ContainsFunc(d.stale, func(p report.OpenProblem) bool { return p.ID == id })
	}
	items := d.inbox.take()
	for _, p := range d.openProblems() {
		if !isStale(p.ID) && !slices.Contains(d.listed, p.ID) {
			if d.listed = append(d.listed, p.ID); len(d.listed) == 1 {
				d.problem = p
			} else {
				d.t.Errorf("a further problem is listed: %+v", p)
			}
		}
		if p.ID == d.problem.ID {
			if open = true; !p.Since.Equal(d.problem.Since) {
				d.t.Errorf("the beginning of the problem has changed from %v to %v", d.problem.Since, p.Since)
			}
			d.problem = p
		}
	}
	for _, it := range items {
		if it.Problem == d.problem.ID {
			d.events, d.message = append(d.events, it.Event), it
		} else if !isStale(it.Problem) {
			d.t.Errorf("a message about something else has arrived: %+v", it)
		}
	}
	return open
}

func (d *drill) until(what string, ok func() bool) {
	d.t.Helper()
	d.eventually(what, func() error {
		if !ok() {
			return fmt.Errorf("the problem is %+v, and the messages are %q", d.problem, d.events)
		}
		return nil
	})
}

// stays checks that the problem is open or closed, now and for a while.
func (d *drill) stays(open bool, while time.Duration) {
	d.t.Helper()
	for began := time.Now(); d.look() == open; time.Sleep(500 * time.Millisecond) {
		if time.Since(began) >= while {
			return
		}
	}
	d.t.Fatalf("open is %t, want %t: %+v", !open, open, d.problem)
}

func (d *drill) hasSent(want ...string) {
	d.t.Helper()
	if !slices.Equal(d.events, want) {
		d.t.Errorf("got the messages %q, want %q; the last is %+v", d.events, want, d.message)
	}
}

// changeLeader checks that the problem outlasts the leader. It does nothing for the signal zero.
func (d *drill) changeLeader(sig syscall.Signal) {
	if sig != 0 {
		old := d.endLeader(func(node string) { d.signal(node, lab.Meshd, sig) })
		d.must("meshctl", "lab", "start", "--name", d.name, old)
		d.until(old+" is back", func() bool {
			return cmp.Or(d.leader(old), old) != old && !slices.ContainsFunc(d.openProblems(), isNoLeader)
		})
		d.stays(true, takeoverTime)
	}
}

// endLeader calls end for the leader, and returns its name when it has a successor.
func (d *drill) endLeader(end func(node string)) string {
	old, asked := d.leader("node1"), "node1"
	if old == asked {
		asked = "node2"
	}
	end(old)
	d.until(old+" has a successor", func() bool { return cmp.Or(d.leader(asked), old) != old })
	return old
}

// tidy waits for late messages, and removes what a trouble has needed. After a failure, it waits until the cluster is quiet again.
func (d *drill) tidy() {
	defer func() {
		if d.t.Failed() {
			defer d.inbox.take()
			d.revive("node1", "node2", "node3", "node4")
			d.until("the list is as before", func() bool { return len(d.openProblems()) <= len(d.stale) })
			time.Sleep(echoTime)
		}
	}()
	defer d.typed("docker service ls -q | xargs -r docker service rm")
	if !d.t.Failed() {
		d.stays(false, echoTime)
		d.hasSent(send.Opened, send.Closed)
	}
}
