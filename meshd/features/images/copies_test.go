package images

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// pin stores the image as one that was built on n0.
func (c *cluster) pin() {
	c.locked(func() { c.has["n0"] = true })
	c.create(&store.Image{Repository: app.Repository, Digest: app.Digest, Holders: []string{"n0"}, Tags: map[string]store.ImagePin{"1": {At: time.Now()}}})
}

// keptOn checks the holders after some time.
func (c *cluster) keptOn(after time.Duration, want string) {
	c.t.Helper()
	time.Sleep(after)
	var got []string
	c.store.View(func(v *store.View) { got = sources.Available(v, v.Image(app.Key())) })
	slices.Sort(got)
	if strings.Join(got, " ") != want || slices.ContainsFunc(got, func(id string) bool { return !c.holds(id) }) {
		c.t.Fatalf("the holders are %v, want %s, each with the image", got, want)
	}
}

func (c *cluster) setState(node string, state swarm.NodeState) {
	c.node(node, func(n *store.Node) { n.Status.State = state })
}

func TestCopies(t *testing.T) {
	simulate(t, 6, func(c *cluster) {
		c.node("n1", func(n *store.Node) { n.Stopping = true })
		c.node("n2", func(n *store.Node) {
			n.Description = store.WithVersion(n.Description, "test")
			n.Description.Engine.Labels[label.DiskFull] = "space"
		})
		c.pin()
		time.Sleep(settleTime / 2)
		c.task("n4", swarm.TaskStatePreparing)
		c.task("n5", swarm.TaskStatePreparing)
		c.keptOn(2*quickPace+fetchTime, "n0 n4 n5")
		for range 2 {
			c.setState("n4", swarm.NodeStateDown)
			c.keptOn(2*fetchTime, "n0 n3 n5")
			c.setState("n4", swarm.NodeStateReady)
			c.keptOn(2*fetchTime, "n0 n4 n5")
		}
		before := c.store.Changed()
		c.locked(func() { c.has["n5"] = false })
		c.keptOn(recheckPause+2*idlePace, "n0 n4 n5")
		if c.store.Changed() != before {
			c.t.Error("checks of copies write to the store")
		}
	})
}

func TestLostImage(t *testing.T) {
	simulate(t, 2, func(c *cluster) {
		c.setState("n1", swarm.NodeStateDown)
		c.pin()
		c.keptOn(2*time.Minute, "n0")
		c.locked(func() { clear(c.has) })
		c.setState("n1", swarm.NodeStateReady)
		c.elect()
		c.keptOn(time.Minute, "")
		c.registry = func(context.Context, string) error { return errDown }
		c.resign() // so that only the task asks
		c.start("n1")(sources.ErrNoSource, pullTime, 1)
		c.locked(func() { c.has["n1"] = true }) // docker load
		c.elect()
		c.keptOn(2*recheckPause, "n0 n1")
	})
}

func TestImageStaysWhileInHistory(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.pin()
		after := func(d time.Duration, want int) {
			c.t.Helper()
			time.Sleep(d)
			got, err := c.client("n0").Needed(c.t.Context(), []string{appRef, "other@" + app.Digest})
			var stored int
			c.store.View(func(v *store.View) { stored = len(v.Images()) })
			if err != nil || len(got) != want || stored != want {
				c.t.Fatalf("got %+v, %v and %d stored images; want %d of each", got, err, stored, want)
			}
		}
		c.change(func(tx *store.Tx) {
			tx.Create(&store.Revision{Spec: tx.Service("web").Spec})
			tx.Remove(tx.Service("web"))
		})
		after(2*sources.Retention, 1)
		c.change(func(tx *store.Tx) { tx.Remove(tx.Revisions()[0]) })
		after(sources.Retention+time.Hour, 0)
		c.resign()
		if _, err := c.client("n0").Needed(c.t.Context(), []string{appRef}); err == nil {
			c.t.Error("a manager that does not lead lets a node remove images")
		}
	})
}

func TestNeededTags(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.create(&store.Spec{ServiceID: "web", Number: 1, Template: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "db"}}})
		if got, err := c.client("n0").Needed(c.t.Context(), []string{"db:1", "db:latest"}); !slices.Equal(got, []string{"db:latest"}) {
			c.t.Errorf("needed are %v, %v; want db:latest", got, err)
		}
	})
}
