package migrate

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// cluster has the managers a and b, of this release.
type cluster struct {
	Migrator
	t        *testing.T
	proposer *storetest.Proposer
}

func newCluster(t *testing.T, stored *store.Cluster) cluster {
	s, p := storetest.New()
	storetest.Create(t, s, p, stored, node("a", swarm.NodeRoleManager), node("b", swarm.NodeRoleManager))
	members := func() []string { return []string{"a", "b"} }
	return cluster{Migrator{Store: s, Proposer: p, Members: members, Log: slog.New(slog.DiscardHandler)}, t, p}
}

func node(id string, role swarm.NodeRole) *store.Node {
	n := &store.Node{}
	n.ID, n.Spec.Role, n.Status.State = id, role, swarm.NodeStateReady
	n.Description = store.WithVersion(n.Description, "0.9.0")
	return n
}

func ofPreviousRelease(n store.Node) *store.Node {
	n.Description.Engine.Labels = map[string]string{label.Capability: fmt.Sprint(store.Floor), label.Version: "0.8.0"}
	return &n
}

func (c cluster) do(fn func(*store.Tx)) { storetest.Do(c.t, c.Store, c.Proposer, fn) }

func (c cluster) finish() (stored *store.Cluster) {
	c.t.Helper()
	if err := c.Finish(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	c.Store.View(func(v *store.View) { stored = v.Cluster() })
	return stored
}

// oldForm returns a Spec as release 0.1 has stored it for a file or a block.
func oldForm(key, text string) *store.Spec {
	sum := sha256.Sum256([]byte(key))
	return &store.Spec{Number: binary.BigEndian.Uint64(sum[:]), RegistryAuth: text}
}

func oldFile(key string, value []byte) *store.Spec {
	return oldForm("file:"+key, "file:"+key+":"+base64.StdEncoding.EncodeToString(value))
}

func TestEveryLevelRises(t *testing.T) {
	levels := map[string]store.Level{"": store.Capability, "hold": store.Floor, "manager": store.Floor, "down": store.Floor}
	for from := range store.Capability {
		for obstacle, want := range levels {
			stored := &store.Cluster{Level: from}
			if from >= 5 {
				stored.PinsVolumes, stored.LimitsLogs, stored.ClosedByDefault = true, true, true
			}
			if obstacle == "hold" {
				stored.Spec.Labels = map[string]string{label.HoldLevel: "administrator"}
			}
			c := newCluster(t, stored)
			c.do(func(tx *store.Tx) {
				b := *tx.Node("b")
				if obstacle == "down" {
					b.Status.State, b.Description.Engine.Labels = swarm.NodeStateDown, nil
				}
				if obstacle == "manager" {
					b = *ofPreviousRelease(b)
				}
				tx.Update(&b)
			})
			got := c.finish()
			if got.Level != want || !got.PinsVolumes || got.LogLimit() == "" || !got.ClosedByDefault || !got.Encryption().Pairs {
				t.Errorf("from level %d with obstacle %q: got %+v, want level %d with encryption and the safe defaults", from, obstacle, got, want)
			}
		}
	}
}

func TestVolumesOfLevelOneGetOwners(t *testing.T) {
	c := newCluster(t, &store.Cluster{})
	db := &store.Service{}
	db.ID, db.Spec.Name, db.Spec.Mode.Replicated = "dbid", "db", &swarm.ReplicatedService{Replicas: new(uint64(1))}
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}}
	task := &store.Task{Task: swarm.Task{ID: "taskid", ServiceID: db.ID, Slot: 1, NodeID: "b", DesiredState: swarm.TaskStateRunning}}
	task.Status.State = swarm.TaskStateRunning
	storetest.Create(t, c.Store, c.Proposer, db, &store.Spec{ServiceID: db.ID, Template: db.Spec.TaskTemplate}, task)
	c.finish()
	c.Store.View(func(v *store.View) {
		if data := v.Volume("data", "b"); data == nil || !slices.Contains(data.Services, "db") {
			t.Errorf("the volume is %+v, want it owned by db", data)
		}
	})
}

// Replicas that shared a node from now on would hide all copies but one.
func TestReplicasOfLevelOneKeepTheirCopies(t *testing.T) {
	for second, separate := range map[string]bool{"a": false, "b": true} {
		c, web := newCluster(t, &store.Cluster{}), publishing("web", 8000)
		web.Spec.Mode.Replicated.Replicas = new(uint64(2))
		web.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
		storetest.Create(t, c.Store, c.Proposer, web, &store.Spec{ServiceID: web.ID, Template: web.Spec.TaskTemplate})
		for i, node := range []string{"a", second} {
			task := &store.Task{Task: swarm.Task{ID: fmt.Sprint("task", i), ServiceID: web.ID, Slot: i + 1, NodeID: node}}
			task.DesiredState, task.Status.State = swarm.TaskStateRunning, swarm.TaskStateRunning
			storetest.Create(t, c.Store, c.Proposer, task)
		}
		c.finish()
		c.Store.View(func(v *store.View) {
			if got := v.Service(web.ID).Data; !got.Guarded || got.Separate != separate {
				t.Errorf("replicas on a and %s: got %+v, want separate copies: %t", second, got, separate)
			}
		})
	}
}

// publishing returns a service with a published port.
func publishing(name string, port uint32) *store.Service {
	s := &store.Service{}
	s.ID, s.Spec.Name, s.Spec.Mode.Replicated = name, name, &swarm.ReplicatedService{Replicas: new(uint64(1))}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	s.Endpoint.Ports = []swarm.PortConfig{{Protocol: "tcp", TargetPort: 80, PublishedPort: port, PublishMode: "ingress"}}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: s.Endpoint.Ports}
	return s
}

// At level 5, the cluster stands for one whose leader stopped in the middle of the migration.
func TestServicesReachLevelFiveDespiteAHold(t *testing.T) {
	for from := store.Oldest; from <= 5; from++ {
		stored := &store.Cluster{Level: from}
		stored.Spec.Labels = map[string]string{label.HoldLevel: "administrator"}
		c := newCluster(t, stored)
		for i := range uint32(2*batch + 1) {
			storetest.Create(t, c.Store, c.Proposer, publishing(fmt.Sprint("web", i), 8000+i))
		}
		if got := c.finish(); got.Level != store.Floor || !got.ClosedByDefault {
			t.Errorf("from level %d: level %d, closed by default: %t; want %d and true", from, got.Level, got.ClosedByDefault, store.Floor)
		}
		c.Store.View(func(v *store.View) {
			for _, s := range v.Services() {
				if !s.Data.Guarded || len(s.OldPorts) != 1 {
					t.Errorf("from level %d: %s has %+v and the old ports %v, want it guarded with one", from, s.ID, s.Data, s.OldPorts)
				}
			}
		})
	}
}

// A second migration would open the ports that were published since the first, and join the copies of replicas.
func TestLevelFiveIsNotMigratedAgain(t *testing.T) {
	c := newCluster(t, &store.Cluster{Level: 5, PinsVolumes: true, LimitsLogs: true, ClosedByDefault: true})
	web := publishing("web", 8000)
	web.Data = store.ServiceData{Guarded: true, Separate: true}
	storetest.Create(t, c.Store, c.Proposer, web)
	if got := c.finish(); got.Level != store.Capability || got.Metadata() != "" {
		t.Errorf("level %d and the metadata setting %q, want %d and none", got.Level, got.Metadata(), store.Capability)
	}
	c.Store.View(func(v *store.View) {
		if s := v.Service("web"); s.OldPorts != nil || !s.Data.Separate {
			t.Errorf("the service has the old ports %v and %+v, want it unchanged", s.OldPorts, s.Data)
		}
	})
}

func TestChosenLogLimitStays(t *testing.T) {
	stored := &store.Cluster{Level: 4}
	stored.Spec.Labels = map[string]string{label.LogLimit: "off"}
	if got := newCluster(t, stored).finish().LogLimit(); got != "off" {
		t.Errorf("the log limit is %q, want off", got)
	}
}

func TestLevelRisesWhenTheHoldIsReleased(t *testing.T) {
	stored := &store.Cluster{Level: store.Floor}
	stored.Spec.Labels = map[string]string{label.HoldLevel: "administrator"}
	c := newCluster(t, stored)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- c.Run(ctx) }()
	defer func() { cancel(); <-done }()
	c.do(func(tx *store.Tx) {
		released := *tx.Cluster()
		released.Spec.Labels = nil
		tx.Update(&released)
	})
	storetest.Until(t, c.Store, "the level has risen", func(v *store.View) bool { return v.Level() == store.Capability })
}

// A manager of the previous release would halt if the level rose without having seen it.
func TestRiseConflictsWithOldManagers(t *testing.T) {
	c := newCluster(t, &store.Cluster{Level: store.Floor, ClosedByDefault: true})
	join := func(tx *store.Tx) error {
		n := ofPreviousRelease(*node("c", swarm.NodeRoleManager))
		tx.Create(n)
		return tx.AdmitManager(n)
	}
	downgrade := func(tx *store.Tx) error { tx.Update(ofPreviousRelease(*tx.Node("b"))); return nil }
	footprint := func(fn func(*store.Tx) error) (f *store.Footprint) {
		c.proposer.Refuse(func(b store.Batch) error { f = b.Footprint; return errors.ErrUnsupported })
		defer c.proposer.Refuse(nil)
		_ = store.Transact(t.Context(), c.Store, c.proposer, fn)
		return f
	}
	rise := footprint(func(tx *store.Tx) error { return next(tx, c.Members()) })
	if !rise.Conflicts(footprint(join)) || !rise.Conflicts(footprint(downgrade)) {
		t.Error("the level can rise while an old manager joins or returns")
	}
	c.finish()
	if err := store.Transact(t.Context(), c.Store, c.proposer, join); !errdefs.IsFailedPrecondition(err) {
		t.Errorf("a manager of the previous release after the rise: got %v, want a refusal", err)
	}
}

func TestEachStepKeepsAllFilesAndBlocks(t *testing.T) {
	now := time.Now()
	stored, files := &store.Cluster{BlockedNodes: map[string]time.Time{}}, map[string][]byte{}
	var blocked []string
	for i := range 2 * (maxConverted + 10) {
		blocked = append(blocked, fmt.Sprint("node", i))
	}
	listed, others := blocked[:len(blocked)/2], blocked[len(blocked)/2:]
	for _, id := range listed {
		stored.BlockedNodes[id] = now.Add(time.Hour)
	}
	c := newCluster(t, stored)
	for i, id := range others {
		key, size := fmt.Sprint("certificates/", i), i%7
		if i < 3 {
			size = maxConvertedBytes / 2
		}
		files[key] = bytes.Repeat([]byte{byte(i)}, size)
		storetest.Create(t, c.Store, c.Proposer, oldFile(key, files[key]), oldForm(id, id+" "+now.Add(time.Hour).UTC().Format(time.DateOnly)))
	}
	var before store.File
	c.Store.View(func(v *store.View) { before, _ = v.File("certificates/5") })
	check := func(v *store.View) {
		if i := slices.IndexFunc(blocked, func(id string) bool { return !v.Blocked(id) }); i >= 0 {
			t.Fatalf("%s is not blocked", blocked[i])
		}
		if count, _ := v.FileUsage(); count != len(files) || len(v.Files()) != count {
			t.Fatalf("%d files, and a usage of %d; want %d", len(v.Files()), count, len(files))
		}
		for _, f := range v.Files() {
			value, err := f.Value()
			if err != nil || !bytes.Equal(value, files[f.Key]) || f.Key == before.Key && !f.Modified.Equal(before.Modified) {
				t.Fatalf("the file %s has changed: %v", f.Key, err)
			}
		}
	}
	c.limitEntries(store.MaxBatch)
	for changed := true; changed; {
		var snapshot bytes.Buffer
		var err error
		changed, err = c.step(t.Context())
		restarted := store.New()
		if err := errors.Join(err, c.Store.Snapshot()(&snapshot), restarted.Restore(&snapshot)); err != nil {
			t.Fatal(err)
		}
		c.Store.View(check)
		restarted.View(check)
	}
	for range 10 { // blocks expire only in the new form
		c.do(func(tx *store.Tx) { tx.BlockNodes(now.Add(72*time.Hour), now.Add(100*time.Hour), "late") })
	}
	c.Store.View(func(v *store.View) {
		if left := slices.Collect(v.OldForms()); len(left) > 0 || slices.ContainsFunc(blocked, v.Blocked) {
			t.Errorf("%d old forms remain, or a block has not expired", len(left))
		}
	})
}

// limitEntries makes the log refuse entries above a size in bytes.
func (c cluster) limitEntries(size int) {
	c.proposer.Refuse(func(b store.Batch) error {
		data, err := b.Encode()
		if len(data) > size {
			return store.ErrTooLarge
		}
		return err
	})
}

// Release 0.1 kept all removed nodes in one list, which may not fit into a batch.
func TestLongListOfBlockedNodes(t *testing.T) {
	const listed = 20 * maxConverted
	stored := &store.Cluster{BlockedNodes: map[string]time.Time{}}
	for i := range listed {
		stored.BlockedNodes[fmt.Sprintf("%025d", i)] = time.Now().Add(time.Hour)
	}
	c := newCluster(t, stored)
	c.limitEntries(listed * 25)
	if left := c.finish().BlockedNodes; len(left) > 0 {
		t.Errorf("%d nodes remain in the list", len(left))
	}
	c.Store.View(func(v *store.View) {
		for id := range stored.BlockedNodes {
			if !v.Blocked(id) {
				t.Fatalf("%s is not blocked", id)
			}
		}
	})
}

// A manager that lagged may have written the old form after another one had written the new form.
func TestFileInBothForms(t *testing.T) {
	c := newCluster(t, &store.Cluster{Level: 2})
	c.do(func(tx *store.Tx) { _ = tx.PutFile("key", []byte("earlier")) })
	storetest.Create(t, c.Store, c.Proposer, oldFile("key", []byte("later")))
	c.finish()
	c.Store.View(func(v *store.View) {
		files := v.Files()
		if value, _ := files[0].Value(); len(files) != 1 || string(value) != "later" {
			t.Errorf("%d files, the first with %q; want one with the later value", len(files), value)
		}
	})
}
