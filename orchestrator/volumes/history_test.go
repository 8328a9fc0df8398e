package volumes

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// historyRig has the only manager n1, which has just started, and the worker n2. The volume on n1 was last written a day ago.
type historyRig struct {
	*identityRig
	past *history
}

func hoursAgo(n time.Duration) time.Time { return time.Now().Add(-n * time.Hour).UTC() }

func stamped(m protocol.VolumeID, at time.Time) protocol.VolumeReport {
	return protocol.VolumeReport{Volumes: []protocol.Volume{{Name: "data", Mark: m, Written: at}}}
}

func newHistoryRig(t *testing.T) historyRig {
	r := historyRig{newIdentityRig(t), newHistory(func(time.Time) {})}
	r.join("n2")
	r.do(func(tx *store.Tx) {
		n := *tx.Node("n1")
		n.Spec.Role = swarm.NodeRoleManager
		tx.Update(&n)
	})
	if !r.tell("n1", stamped("A", hoursAgo(24))).Undecided {
		t.Fatal("the manager uses its volume before the worker has reported")
	}
	return r
}

func (r historyRig) inventory() inventory {
	return inventory{r.store, r.proposer, r.past, newStampWriter(r.store, r.proposer)}
}

func (r historyRig) tell(node string, report protocol.VolumeReport) protocol.VolumeReply {
	reply, err := r.inventory().receive(r.Context(), node, report, true)
	if err != nil {
		r.Fatal(err)
	}
	return reply
}

func TestDiskReturnsToSnapshot(t *testing.T) {
	r := newHistoryRig(t)
	older := stamped("A", hoursAgo(48))
	reply := r.tell("n1", older)
	if !slices.Contains(reply.Outdated, "data") || !reply.Again {
		t.Fatalf("reply %+v, want the node to hold the task and report again", reply)
	}
	r.expect("after a report that may be late", "n1 A first")
	older.Seen = reply.Stamp
	r.tell("n1", older)
	r.expect("after its confirmation", "n1 A first waits")
	r.report("n1", "A")
	r.expect("after a downgrade", "n1 A first waits")
	r.tell("n1", stamped("A", hoursAgo(24)))
	r.expect("with the newer disk", "n1 A first")
	r.tell("n1", older)
	r.do(func(tx *store.Tx) { Release(tx, tx.Volume("data", "n1")) })
	r.tell("n1", older)
	r.tell("n1", older)
	r.expect("after a release", "n1 A")
}

func TestPowerCutLosesLastStamp(t *testing.T) {
	r := newHistoryRig(t)
	r.tell("n2", protocol.VolumeReport{})
	tell := func(at time.Time) (outdated bool) {
		report := stamped("A", at)
		report.Seen = time.Now()
		return len(r.tell("n1", report).Outdated) > 0
	}
	snapshot := hoursAgo(10)
	tell(snapshot)
	for _, lost := range []time.Time{hoursAgo(9), hoursAgo(8)} { // the second cut follows the first stamp after the boot
		tell(lost)
		if tell(snapshot) {
			t.Fatal("a disk that lacks only the last stamp is outdated")
		}
		r.expect("after a power cut", "n1 A first")
	}
	tell(hoursAgo(7))
	tell(hoursAgo(6))
	if !tell(snapshot) {
		t.Error("a disk that lacks two stamps is not outdated")
	}
	r.expect("after a return to a snapshot", "n1 A first waits")
}

// The only manager loses the end of its log with its last stamp, while a worker remembers what it has heard.
func TestOnlyManagerLosesLastStamp(t *testing.T) {
	for lost, want := range map[int]string{1: "n1 A first", 2: "n1 A first waits"} {
		before, after := newHistoryRig(t), newHistoryRig(t)
		kept := stamped("A", hoursAgo(10))
		before.tell("n2", protocol.VolumeReport{})
		before.tell("n1", kept)
		for i := range lost {
			before.tell("n1", stamped("A", hoursAgo(time.Duration(9-i))))
		}
		remembered := before.tell("n2", protocol.VolumeReport{}).Stamps

		after.tell("n1", kept)
		after.past = newHistory(func(time.Time) {})
		after.tell("n1", kept)
		after.tell("n2", protocol.VolumeReport{Witnessed: remembered})
		after.expect(fmt.Sprint("after the loss of stamps: ", lost), want)
	}
}

func TestOlderDiskJoinsAgain(t *testing.T) {
	r := newHistoryRig(t)
	older := stamped("A", hoursAgo(48))
	r.tell("n2", older)
	r.do(func(tx *store.Tx) { tx.Remove(tx.Node("n1")) })
	r.do(func(tx *store.Tx) { forgetRemoved(tx, map[string]bool{"n1": true}) })
	r.tell("n2", older)
	r.expect("after the join", "n2 A first waits")
}

func TestManagerReturnsToSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		report    protocol.VolumeReport
		witnessed time.Time
		advice    string
	}{
		"moved since":         {report: stamped(protocol.VolumeIDOfInstall(hoursAgo(2)), time.Time{}), advice: "export --node n2 data"},
		"started afresh":      {report: stamped("B", hoursAgo(2)), advice: "export --node n2 data"},
		"written since":       {witnessed: hoursAgo(2), advice: "OLDER data"},
		"only an older copy":  {report: stamped("B", hoursAgo(48))},
		"only an older stamp": {witnessed: hoursAgo(48)},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHistoryRig(t)
			own := stamped("A", time.Now()) // the worker is late, so the task has started
			r.tell("n1", own)
			r.store.View(func(v *store.View) {
				c.report.Witnessed = map[string]time.Time{dataID(v.Volume("data", "n1")): c.witnessed}
			})
			r.tell("n2", c.report)
			if r.tell("n1", own).Undecided {
				t.Error("the manager waits although all nodes have reported")
			}
			r.store.View(func(v *store.View) {
				if got := problemsIn(v); (len(got) == 0) != (c.advice == "") || len(got) > 0 && !strings.Contains(got[0].Advice, c.advice) {
					t.Errorf("problems %+v, want the advice %q", got, c.advice)
				}
			})
		})
	}
}

func TestManagerForgetsMoveToItself(t *testing.T) {
	r := newHistoryRig(t)
	report := stamped("A", time.Now())
	report.Volumes = append(report.Volumes, protocol.Volume{Name: "data.old-1"})
	r.tell("n1", report)
	report.Volumes[0].Written = time.Now()
	r.tell("n1", report)
	for kept, want := range []string{"restart the engine, or start with an EMPTY", "data.old-2 | meshctl volume import"} {
		report.Volumes = []protocol.Volume{{Name: "data.old-1"}, {Name: "data.old-2"}}[:kept+1]
		r.tell("n1", report)
		r.store.View(func(v *store.View) {
			if got := problemsIn(v); len(got) != 1 || !strings.Contains(got[0].Advice, want) {
				t.Errorf("problems %+v, want the advice %q", got, want)
			}
		})
	}
}

func TestPruneSparesWhatManagersForgot(t *testing.T) {
	report := stamped("B", hoursAgo(2))
	report.Volumes[0].Name = "new"
	if got := newHistoryRig(t).tell("n2", report).Protected; !slices.Equal(got, []string{"new"}) {
		t.Errorf("protected: %v, want the volume of the forgotten service", got)
	}
}

func TestReportWhileTheLogIsReplayed(t *testing.T) {
	r, moved := newHistoryRig(t), stamped(protocol.VolumeIDOfInstall(hoursAgo(2)), time.Time{})
	var record store.Volume
	r.do(func(tx *store.Tx) { record = *tx.Volume("data", "n1"); tx.Remove(tx.Volume("data", "n1")) })
	if _, err := r.inventory().receive(t.Context(), "n2", moved, false); err == nil {
		t.Error("the node gets no reason to report again")
	}
	r.create(&record)
	r.tell("n2", moved)
	r.store.View(func(v *store.View) {
		if got := problemsIn(v); len(got) == 0 || !strings.Contains(got[0].Advice, "export --node n2 data") {
			t.Errorf("problems %+v, want the advice to use the newer copy", got)
		}
	})
}

func problemsIn(v *store.View) []store.Problem { return slices.Collect(maps.Values(Problems(v))) }
