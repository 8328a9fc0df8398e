package renames_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// step applies "SERVICE=VOLUME", or one of the actions "SERVICE=run", "SERVICE=stop", "SERVICE=scale" and "SERVICE=rm".
func step(tx *store.Tx, text string) error {
	name, action, _ := strings.Cut(text, "=")
	old := tx.Service(name)
	switch action {
	case "rm":
		tx.Remove(old)
	case "stop":
		tx.Remove(tx.Task(name))
	case "scale":
		next := *old
		next.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(2))}
		tx.Update(&next)
	case "run":
		tx.Create(taskOf(old))
	default:
		var ch deploy.Change
		ch.Spec.Name, ch.Spec.Labels, ch.Spec.Mode.Replicated = name, map[string]string{store.StackLabel: "shop"}, &swarm.ReplicatedService{}
		ch.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: action}}}
		admit := func(*store.View, *swarm.ServiceSpec, *store.Service) error { return nil }
		if old == nil {
			return ch.Create(tx, name, admit, time.Now())
		}
		return ch.Update(tx, old, admit, time.Now())
	}
	return nil
}

func taskOf(s *store.Service) *store.Task {
	t := &store.Task{SpecVersion: s.SpecVersion}
	t.ID, t.ServiceID, t.Slot, t.NodeID = s.ID, s.ID, 1, "n1"
	t.DesiredState, t.Status.State = swarm.TaskStateRunning, swarm.TaskStateRunning
	return t
}

func TestDeploysRequestByRequest(t *testing.T) {
	for _, c := range []struct{ deploys, waits, recorded, twins string }{
		{"a=x | b=x", "b", "b", ""},
		{"a=x | b=x | b=x", "b", "b", ""},
		{"a=x | b=x | a=x", "b", "a", ""},
		{"a=x a=scale | b=x", "b", "b", ""},
		{"a=x | b=x a=scale b=scale", "b", "b", ""},
		{"a=x | b=x a=rm", "", "b", ""},
		{"a=x | b=x a=x a=run b=run", "", "ab", ""},
		{"a=x | a=x b=x", "", "ab", ""},
		{"a=x b=x a=run b=run | b=x", "", "ab", "b"},
		{"a=x a=run | a=y b=x", "b", "ab", ""},
		{"a=x a=run | b=x a=y", "b", "ab", ""},
		{"a=x a=run | b=x a=y a=stop", "", "ab", ""},
		{"a=x | b=x a=y b=run | a=x b=y", "a", "ab", ""},
	} {
		s := store.New()
		book := history.Book{Store: s, Proposer: s.Local()}
		cluster, node := &store.Cluster{Level: store.Capability}, &store.Node{}
		cluster.ID, node.ID = "c", "n1"
		storetest.Create(t, s, s.Local(), cluster, node)
		must := func(err error) {
			if err != nil {
				t.Fatalf("%s: %v", c.deploys, err)
			}
		}
		for steps := range strings.SplitSeq(c.deploys, "|") {
			d := store.Deploy{ID: store.NewID(), Stack: "shop"}
			must(book.Open(t.Context(), d))
			for text := range strings.FieldsSeq(steps) {
				must(store.Transact(t.Context(), s, s.Local(), func(tx *store.Tx) error { return step(tx, text) }))
			}
			must(book.Close(t.Context(), d.ID, true))
		}
		s.View(func(v *store.View) {
			got, all := c, v.DeploysOf("shop")
			got.waits, got.twins, got.recorded = "", "", strings.Join(slices.Sorted(maps.Keys(all[len(all)-1].Services)), "")
			for _, service := range v.Services() {
				if renames.Gate(v)(taskOf(service)) != "" {
					got.waits += service.ID
				}
			}
			for _, twin := range renames.Twins(v) {
				got.twins += twin.Service.ID
			}
			if got != c {
				t.Errorf("got %+v, want %+v", got, c)
			}
		})
	}
}
