package problems_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/overlay/floating"
)

type objects = []store.Object

func with[T any](o *T, fn func(*T)) *T { fn(o); return o }

func labelsOf(pairs []string) map[string]string {
	out := map[string]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		out[key] = value
	}
	return out
}

func aCluster(labels ...string) *store.Cluster {
	c := &store.Cluster{Level: store.Capability, PinsVolumes: true, BackupTarget: &store.BackupTarget{}}
	c.Spec.Labels = labelsOf(labels)
	return c
}

func aNode(id string, role swarm.NodeRole, state swarm.NodeState) *store.Node {
	n := &store.Node{}
	n.ID, n.Spec.Role, n.Spec.Availability, n.Status.State = id, role, "active", state
	n.Description = store.WithVersion(swarm.NodeDescription{Hostname: id}, "1")
	return n
}

// aService returns a service with one replica and a volume.
func aService(name, volume string, labels ...string) *store.Service {
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name, s.Spec.Labels, s.Spec.Mode.Replicated = name, name, labelsOf(labels), &swarm.ReplicatedService{Replicas: new(uint64(1))}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: anImage().Key(), Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: volume}}}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 80, TargetPort: 80, PublishMode: "host"}}}
	return s
}

// runs returns a service with its task on n1, and further objects.
func runs(s *store.Service, more ...store.Object) objects {
	t := &store.Task{SpecVersion: 1}
	t.ID, t.ServiceID, t.Slot, t.NodeID, t.DesiredState, t.Status.State = s.ID, s.ID, 1, "n1", "running", "running"
	return append(objects{s, &store.Spec{ServiceID: s.ID, Number: 1, Template: s.Spec.TaskTemplate}, t}, more...)
}

func anImage(holders ...string) *store.Image {
	return &store.Image{Repository: "app", Digest: "sha256:" + strings.Repeat("1", 64), Holders: holders}
}

func aVolume(name, node string, owners ...string) *store.Volume {
	return &store.Volume{Name: name, NodeID: node, Hostname: node, Services: owners, Options: 1}
}

func aRepository(name, failure string) *store.Repository {
	r := &store.Repository{Path: name + "+" + name, Volume: name, Service: name, Backup: store.Attempt{At: time.Now(), Error: failure}}
	if failure == "" {
		r.Newest = store.VolumeBackup{ID: "b", Time: time.Now()}
	}
	return r
}

func backedUp(name, failure string) objects {
	return runs(aService(name, name, label.Backup+"=@every 1h"), aVolume(name, "n1", name), aRepository(name, failure))
}

// anAddress returns an address on n1, with n2 as its standby.
func anAddress(more ...store.Object) objects {
	a := &store.Address{}
	a.ID, a.Addr, a.Candidates, a.Last.Node = "a", netip.MustParseAddr("192.0.2.10"), []string{"n1", "n2"}, "n1"
	return append(objects{
		a, &store.AddressReport{NodeID: "n1", Statuses: []floating.Status{{ID: "a", Holds: true, Claim: a.Last}}},
		&store.AddressReport{NodeID: "n2", Statuses: []floating.Status{{ID: "a"}}},
		with(&store.Network{}, func(n *store.Network) { n.ID, n.Spec.Name, n.Spec.Ingress = "i", "ingress", true }),
	}, more...)
}

func aSchedule(failure string) *store.Cluster {
	return with(aCluster(), func(c *store.Cluster) {
		c.Backups = []store.BackupSchedule{{ID: "s", Every: time.Hour, Last: store.BackupResult{Written: time.Now(), Error: failure}}}
	})
}

func healthyState() objects {
	return objects{aCluster(), aNode("n1", "manager", "ready"), aNode("n2", "worker", "ready")}
}

// trouble is a state, and the only problem that it causes after some time, if any.
type trouble struct {
	after   time.Duration
	want    string
	objects objects
}

func troubles() []trouble {
	const stack, host, weight = store.StackLabel + "=shop", "mesh.http.host=a.test", "mesh.http.weight=1"
	down, db := aNode("n2", "worker", "down"), aService("db", "db")
	missing := func(c *store.Volume) { c.Missing = true }
	return []trouble{
		{time.Minute, "", healthyState()},
		{time.Minute, "", objects{aNode("n3", "worker", "ready")}},
		{30 * time.Second, "", objects{aNode("n3", "manager", "ready")}},
		{time.Minute, "2 managers|add a third", objects{aNode("n3", "manager", "ready")}},
		{time.Second, "2 of at most 2 nodes", objects{aCluster(label.MaxNodes + "=2")}},
		{30 * time.Minute, "", objects{aCluster(label.HoldLevel + "=upgrade")}},
		{2 * time.Hour, "upgrade_unfinished|meshctl node upgrade", objects{aCluster(label.HoldLevel + "=upgrade")}},
		{2 * time.Hour, "", objects{aCluster(label.HoldLevel + "=administrator")}},
		{time.Second, "schedule s had an error: full", objects{aSchedule("full")}},
		{3 * time.Hour, "schedule s is overdue", objects{aSchedule("")}},
		{time.Hour, "", backedUp("db", "")},
		{time.Minute, "", objects{aCluster(label.BackupPassword + "=unsaved")}},
		{time.Minute, "password_unsaved", append(backedUp("db", ""), aCluster(label.BackupPassword+"=unsaved"))},
		{3 * time.Hour, "volume db of service db is overdue", backedUp("db", "")},
		{time.Minute, "has failed: full|meshctl volume backup db", backedUp("db", "full")},
		{time.Minute, "mesh.backup.before did not succeed ->", backedUp("db", "mesh.backup.before: output")},
		{time.Second, "error backup_damaged", objects{with(aRepository("db", ""), func(r *store.Repository) { r.Damaged = true })}},
		{73 * time.Hour, "check_overdue", objects{aRepository("db", "")}},
		{6 * time.Minute, "move of volume db", objects{&store.VolumeOp{ID: "op", Action: store.MoveVolumes, Volumes: []string{"db"}, Service: "db", Phase: store.OpHolding, Since: time.Now()}}},
		{time.Second, "error volume_missing|other lacks the data|release db", runs(db, runs(aService("other", "db"), with(aVolume("db", "n1", "db"), missing))...)},
		{time.Second, "", objects{with(aVolume("db", "n1", "removed"), missing)}},
		{time.Minute, "volume_split|--node n2", runs(db, runs(aService("other", "db"), aVolume("db", "n1", "db"), aVolume("db", "n2", "other"))...)},
		{time.Minute, "volume_split|not safe in a command", runs(db, runs(aService("other", "db"), aVolume("db", "n1", "db"),
			with(aVolume("db", "n2", "other"), func(c *store.Volume) { c.Hostname = "$(id)" }))...)},
		{time.Second, "options_ignored", runs(with(aService("db", "db"), func(s *store.Service) {
			s.Spec.TaskTemplate.ContainerSpec.Mounts[0].VolumeOptions = &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{"type": "nfs"}}}
		}), aVolume("db", "n1"))},
		{2 * time.Minute, "", runs(db, anImage("n1"))},
		{6 * time.Minute, "image_single", runs(db, anImage("n1"))},
		{time.Minute, "image_lost|service db|image of other", runs(db, runs(aService("other", "other"), anImage())...)},
		{time.Minute, "n2 is down|image of db", runs(db, anImage("n2"), down)},
		{time.Second, "two_writers|db and other", runs(db, runs(aService("other", "db", stack))...)},
		{time.Minute, "so one of them waits", runs(db, with(aService("other", "db", stack), func(s *store.Service) { s.SentIn, s.Succeeds = "d", []string{"db"} }))},
		{time.Second, "service db: unknown label|mean mesh.backup", runs(aService("db", "db", "mesh.bakup=@daily"))},
		{time.Second, "", runs(aService("db", "db", "mesh.zzzzzzzz=1"))},
		{time.Second, "db and other share a.test", runs(aService("db", "db", host, weight),
			runs(aService("other", "other", host, weight, "mesh.http.allow=10.0.0.0/8", "mesh.publish.80=lo"))...)},
		{time.Second, "also published for everybody|-> stop publishing", runs(aService("db", "db", host, "mesh.http.allow=10.0.0.0/8"))},
		{time.Second, "cannot restrict port 80|-> use only", runs(with(aService("db", "db", label.Publish+"=lo"), func(s *store.Service) {
			s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
		}))},
		{time.Minute, "", anAddress()},
		{time.Minute, "error address_unknown", anAddress(&store.AddressReport{NodeID: "n1"})},
		{time.Minute, "n2 is down|no other node can take it", anAddress(down)},
		{time.Minute, "", anAddress(&store.AddressReport{NodeID: "n2"}, with(aNode("n2", "worker", "ready"), func(n *store.Node) { n.Spec.Availability = "drain" }))},
		{time.Minute, "may move to n2, where service db has no task", anAddress(runs(aService("db", "db", label.Publish+"=192.0.2.10"))...)},
	}
}

func TestProblemsOfTheState(t *testing.T) {
	for i := range troubles() {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			withRig(t, func(r *rig) {
				c := troubles()[i]
				for _, o := range append(healthyState(), c.objects...) {
					r.save(o)
				}
				r.after(c.after, slices.Collect(strings.Lines(c.want))...)
			})
		})
	}
}

func TestGeneratedPasswordIsNoted(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, labels := range [][]string{nil, {label.BackupPassword + "=saved"}} {
			c := aCluster(labels...)
			c.BackupTarget.Password = strings.Repeat("A2", 13)
			r.save(c, aRepository("db", ""))
			r.after(time.Minute)
			if r.lists("password_unsaved") != (labels == nil) {
				t.Errorf("labels %v: want the note only without labels", labels)
			}
		}
	})
}

// ofRelease returns a node with another meshd. The first release reports no version.
func ofRelease(n *store.Node, version, capability string) *store.Node {
	n.Description.Engine.Labels = map[string]string{label.Version: version, label.Capability: capability}
	return n
}

func TestNodeTooOld(t *testing.T) {
	withRig(t, func(r *rig) {
		r.save(ofRelease(aNode("n1", "worker", "ready"), "0.8.0", "5"))
		r.after(time.Minute)
		for _, state := range []swarm.NodeState{"ready", "unknown", "down"} {
			r.save(ofRelease(aNode("n1", "worker", state), "0.1.0~dev", "4"))
			r.after(time.Minute, "error node_too_old|n1 is refused|(0.1.0~dev)|keep running|upgrade meshd on it, and reboot it")
		}
		r.save(ofRelease(aNode("n1", "worker", "down"), "", ""))
		r.after(time.Minute, "error node_too_old|unknown version")
		r.save(with(ofRelease(aNode("n2", "worker", "down"), "", ""), func(n *store.Node) { n.Explain(reasons.Left, "left") }))
		r.node("n1", "ready")
		r.after(time.Minute)
	})
}

func TestRollingUpgradeIsNoAlarm(t *testing.T) {
	for reason, labels := range map[string][]string{"level_blocked": nil, "upgrade_unfinished": {label.HoldLevel + "=upgrade"}} {
		withRig(t, func(r *rig) {
			previous := func(id string) *store.Node { return ofRelease(aNode(id, "manager", "ready"), "0.8.0", "5") }
			r.save(with(aCluster(labels...), func(c *store.Cluster) { c.Level = store.Floor }))
			r.save(aNode("n1", "manager", "ready"), previous("n2"), previous("n3"))
			r.after(20 * time.Minute)
			r.save(aNode("n2", "manager", "ready"))
			r.elect()
			r.after(30 * time.Minute)
			if !r.lists(reason) {
				t.Errorf("want the note %s during the upgrade", reason)
			}
			r.after(15*time.Minute, "warning "+reason)
			r.save(aNode("n3", "manager", "ready"), aCluster())
			r.after(time.Minute)
		})
	}
}

func TestRootExpires(t *testing.T) {
	withRig(t, func(r *rig) {
		const day = 24 * time.Hour
		ca, _ := certs.NewCA()
		r.save(with(aCluster(), func(c *store.Cluster) { c.RootCert = ca.CertPEM() }))
		r.after(time.Until(ca.NotAfter()) - 31*day)
		r.after(2*day, "warning root_expires")
		r.after(27*day, "error root_expires")
	})
}

func TestOverdueAndFailedBackupAreOneProblem(t *testing.T) {
	withRig(t, func(r *rig) {
		r.save(append(healthyState(), backedUp("db", "")...)...)
		overdue := r.after(3*time.Hour, "backup_overdue")
		r.save(aRepository("db", "full"))
		if failed := r.after(time.Second, "backup_failed"); failed.ID != overdue.ID {
			r.Errorf("the ID has changed from %s to %s", overdue.ID, failed.ID)
		}
		r.save(aRepository("db", ""))
		r.after(time.Second)
	})
}

func TestBrokenTargetIsOneProblem(t *testing.T) {
	withRig(t, func(r *rig) {
		r.save(healthyState()...)
		names := []string{"a", "b", "c"}
		for _, name := range names {
			r.save(backedUp(name, "full")...)
			time.Sleep(5 * time.Second)
		}
		for _, name := range names {
			r.after(2*time.Minute, "backup_target|service "+name+" has failed: full")
			r.save(aRepository(name, ""))
		}
		r.after(time.Second)
	})
}

// follower checks only what a check has asked for.
type follower struct {
	check.Check
	cases map[string]*check.Case // nil for the keys that were touched
}

func (f follower) touch(key string) { f.cases[key] = nil }

func followers(v *store.View) (out []follower) {
	for _, j := range apitest.Checks() {
		f := follower{j, map[string]*check.Case{}}
		for _, key := range problems.AllKeys(j, v) {
			f.touch(key)
		}
		out = append(out, f)
	}
	return out
}

// findings omits those about tasks and nodes, whose checks also remember what they have seen.
func (f follower) findings(v *store.View) (out []string) {
	for _, key := range slices.Sorted(maps.Keys(f.cases)) {
		if c := f.cases[key]; c == nil || !c.Again.IsZero() && !time.Now().Before(c.Again) {
			f.cases[key] = &check.Case{View: v, Now: time.Now()}
			f.Find(f.cases[key], key)
		}
		for _, found := range f.cases[key].Findings {
			if found.ID != check.TasksFail(key) && v.Node(key) == nil {
				out = append(out, fmt.Sprint(found.ID, " ", found.Severity, " ", found.Cause, found.CausedBy))
			}
		}
	}
	return out
}

func TestFollowingChangesMissesNothing(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			r, random := newRig(t), rand.New(rand.NewPCG(seed, 0))
			var following []follower
			w := r.store.Watch(func(v *store.View) { following = followers(v) })
			defer w.Close()
			compare := func() (last store.Object) {
				for _, e := range (<-w.C).Events {
					last = e.Object()
					for _, f := range following {
						f.Observe(e, f.touch)
					}
				}
				time.Sleep(time.Second << random.IntN(14))
				r.store.View(func(v *store.View) {
					for i, fresh := range followers(v) {
						if got, want := following[i].findings(v), fresh.findings(v); !slices.Equal(got, want) {
							t.Fatalf("seed %d, after a change of %s %s: judge %d has %q, want %q", seed, last.Kind(), last.Key(), i, got, want)
						}
					}
				})
				return last
			}
			for range 40 {
				all := troubles()
				some := append(healthyState()[random.IntN(4):], all[random.IntN(len(all))].objects...)
				for _, i := range random.Perm(len(some)) {
					switch o := some[i].(type) {
					case *store.Spec: // it is only written together with its service
						continue
					case *store.Service:
						r.save(&store.Spec{ServiceID: o.ID, Number: 1, Template: o.Spec.TaskTemplate}, o)
					default:
						r.save(o)
					}
					if o := compare(); random.IntN(8) == 0 && o.Kind() != store.KindCluster {
						storetest.Do(t, r.store, r.store.Local(), func(tx *store.Tx) { tx.Remove(o) })
						compare()
					}
				}
			}
		})
	}
}

func TestNodeWithoutDaemonNamesWhatPins(t *testing.T) {
	withRig(t, func(r *rig) {
		db := change(r, r.service("db", 1), func(s *store.Service) { s.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} })
		r.save(&store.Network{Network: swarm.Network{ID: "net"}})
		for _, task := range []*store.Task{r.first, r.task(db, 0, "running", "")} {
			change(r, task, func(t *store.Task) {
				t.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: "net"}}}
				t.Stranded, t.Reachable = true, true
			})
		}
		change(r, r.node("n1", "down"), func(n *store.Node) { n.Responds = true })
		r.after(time.Minute, "node_down|it keeps web.1.t000001, because db.n1.t000002 cannot move|node update --availability drain n1")
	})
}
