package volumes

import (
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// identityRig is a cluster whose service db had its data on node n1 before there were marks.
type identityRig struct {
	*testing.T
	store    *store.Store
	proposer store.Proposer
	db       *store.Service
}

func newIdentityRig(t *testing.T) *identityRig {
	r := &identityRig{T: t, db: &store.Service{SpecVersion: 1}}
	r.store, r.proposer = storetest.New()
	r.db.ID, r.db.Spec.Name, r.db.Spec.Mode.Replicated = "db", "db", &swarm.ReplicatedService{}
	r.db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
	r.create(&store.Cluster{Level: store.Floor, PinsVolumes: true})
	r.create(r.db, &store.Spec{ServiceID: "db", Number: 1, Template: r.db.Spec.TaskTemplate})
	r.join("n1")
	r.create(&store.Volume{Name: "data", NodeID: "n1", Hostname: "host", Services: []string{"db"}, Origin: "first"})
	if reply := r.report("n1", ""); !slices.Equal(reply.Unmarked, []string{"data"}) || !slices.Equal(reply.Protected, []string{"data"}) {
		t.Fatalf("reply %+v, want the volume to be marked and protected", reply)
	}
	if reply := r.report("n1", "A"); reply.Again {
		t.Fatal("the manager asks for further reports")
	}
	r.expect("after the upgrade", "n1 A first")
	return r
}

func (r *identityRig) create(objects ...store.Object) {
	storetest.Create(r.T, r.store, r.proposer, objects...)
}
func (r *identityRig) do(fn func(*store.Tx)) { storetest.Do(r.T, r.store, r.proposer, fn) }

func (r *identityRig) join(id string) {
	n := &store.Node{}
	n.ID, n.Description, n.Status.State = id, store.WithVersion(swarm.NodeDescription{Hostname: "host"}, "1"), swarm.NodeStateReady
	r.create(n)
}

// report says that a node has the volume with a mark, or that it has none.
func (r *identityRig) report(node string, marks ...protocol.VolumeID) protocol.VolumeReply {
	report := protocol.VolumeReport{}
	for _, m := range marks {
		report.Volumes = append(report.Volumes, protocol.Volume{Name: "data", Mark: m})
	}
	return r.send(node, report)
}

func (r *identityRig) send(node string, report protocol.VolumeReport) (reply protocol.VolumeReply) {
	r.do(func(tx *store.Tx) { applyReport(tx, node, report) })
	r.store.View(func(v *store.View) { reply = replyTo(v, node, report) })
	return reply
}

// expect compares the node and the mark that the next task gets, whether that is the first data, and whether the task waits.
func (r *identityRig) expect(when, want string) {
	r.Helper()
	r.store.View(func(v *store.View) {
		var got []string
		if c := ownedBy(v, r.db, "data"); c != nil {
			t := On(firstTask(r.db), c.NodeID)
			got = []string{c.NodeID, string(Assigned(v, t)[0].Mark), c.Origin}
			if _, why := Barred(v, t); why != "" && len(Problems(v)) == 1 {
				got = append(got, "waits")
			}
		}
		if got := strings.Join(strings.Fields(strings.Join(got, " ")), " "); got != want {
			r.Errorf("%s: %q, want %q", when, got, want)
		}
	})
}

func TestMissingVolume(t *testing.T) {
	r := newIdentityRig(t)
	r.report("n1")
	r.expect("after a prune", "n1 A first waits")
	r.report("n1", "")
	r.expect("after a reader has created the volume", "n1 A first waits")
	r.report("n1", "A")
	r.expect("after the disk has returned", "n1 A first")
	r.send("n1", protocol.VolumeReport{Volumes: []protocol.Volume{{Name: "data", Mark: "A"}}, Removed: []string{"data"}})
	r.expect("after a removal that has failed", "n1 A first")
	r.report("n1", "B")
	r.do(func(tx *store.Tx) { Release(tx, tx.Volume("data", "n1")) })
	r.report("n1", "B")
	r.expect("after a release in favour of another volume", "n1 B")
	r.send("n1", protocol.VolumeReport{Removed: []string{"data"}})
	r.expect("after a removal", "")
}

// The task may reach its node before the first report arrives. Only the node's record of its disks then keeps it from an empty start.
func TestDiskIsReplacedBeforeTheFirstMark(t *testing.T) {
	r := newIdentityRig(t)
	r.do(func(tx *store.Tx) {
		c := *tx.Volume("data", "n1")
		c.Mark = ""
		tx.Update(&c)
	})
	r.store.View(func(v *store.View) {
		if got := Assigned(v, On(firstTask(r.db), "n1"))[0]; got.Mark != "" || !got.Expected || !got.Required {
			t.Errorf("the node is told %+v, want an expected and required volume without a mark", got)
		}
	})
	r.report("n1")
	r.expect("after the first report", "n1 first waits")
}

func TestCacheStartsWithANewVolume(t *testing.T) {
	r := newIdentityRig(t)
	r.do(func(tx *store.Tx) {
		next := *tx.Service("db")
		next.Spec.Labels = map[string]string{label.Volume: Anywhere}
		tx.Update(&next)
	})
	r.report("n1", "B")
	r.expect("after a prune and a start", "n1")
}

func TestOnlyTheSameDiskInherits(t *testing.T) {
	r := newIdentityRig(t)
	r.do(func(tx *store.Tx) { tx.Remove(tx.Node("n1")) })
	r.join("n2")
	for _, c := range []struct {
		mark protocol.VolumeID
		want string
	}{{"", "n1 A first"}, {"B", "n1 A first"}, {"A", "n2 A first"}} {
		if reply := r.report("n2", c.mark); len(reply.Protected) == 0 {
			t.Error("a prune may remove the volume of the machine that has joined again")
		}
		r.do(func(tx *store.Tx) { forgetRemoved(tx, map[string]bool{"n1": true}) })
		r.expect("with the mark "+string(c.mark), c.want)
	}
}
