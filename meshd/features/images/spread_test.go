package images

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestOnePullForAllNodes(t *testing.T) {
	simulate(t, 256, func(c *cluster) {
		began, wait := time.Now(), c.start(names(256)...)
		before := c.store.Changed()
		wait(nil, pullTime+4*(fetchTime+longPoll), 1)
		if took := time.Since(began); took < pullTime+4*fetchTime {
			c.t.Errorf("it took only %v, so a node served more than %d at a time", took, fanOut)
		}
		if writes := c.store.Changed() - before; writes != 0 {
			c.t.Errorf("%d writes to the store, want none", writes)
		}
	})
}

func TestOnePullForEachPlatform(t *testing.T) {
	simulate(t, 4, func(c *cluster) {
		for _, id := range names(2) {
			c.node(id, func(n *store.Node) { n.Description.Platform.Architecture = "aarch64" })
		}
		c.start(names(4)...)(nil, pullTime+fetchTime, 2)
	})
}

func TestPullerIsReplaced(t *testing.T) {
	for dead, after := range map[bool]time.Duration{true: transferLease, false: maxTransferWait} {
		simulate(t, 4, func(c *cluster) {
			c.registry = func(ctx context.Context, node string) error {
				if node == "n3" {
					<-ctx.Done()
				}
				return ctx.Err()
			}
			c.start("n3")
			c.locked(func() { c.silent["n3"] = dead })
			c.start(names(3)...)(nil, after+longPoll+pullTime+fetchTime, 2)
		})
	}
}

func TestNewLeaderLearnsOfPull(t *testing.T) {
	simulate(t, 4, func(c *cluster) {
		c.start("n3")
		c.elect()
		time.Sleep(sources.Heartbeat + time.Second)
		c.start(names(3)...)(nil, pullTime+fetchTime, 1)
	})
}

func TestRegistryDown(t *testing.T) {
	for name, test := range map[string]func(*cluster){
		"nodes do not fail one by one": func(c *cluster) { c.start(names(7)...)(errDown, 3*pullTime, 7) },
		"a task had the image": func(c *cluster) {
			c.has["n6"] = true
			c.task("n6", swarm.TaskStateComplete)
			c.start("n1")(nil, fetchTime, 0)
		},
		"a user has pulled it": func(c *cluster) {
			c.has["n6"] = true
			c.start("n1")(nil, pullTime+fetchTime, 1)
		},
		"no manager": func(c *cluster) {
			c.silent["n1"] = true
			c.start("n1")(sources.ErrNoSource, sources.ManagerTimeout+pullTime, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 7, func(c *cluster) {
				c.registry = func(context.Context, string) error { return errDown }
				test(c)
			})
		})
	}
}

func TestPeersFail(t *testing.T) {
	simulate(t, 20, func(c *cluster) {
		for _, id := range names(19) {
			c.task(id, swarm.TaskStateRunning)
		}
		c.start("n19")(nil, pullTime, 1)
	})
}

func TestOnlyImagesOfOwnTasks(t *testing.T) {
	simulate(t, 4, func(c *cluster) {
		c.task("n1", swarm.TaskStatePreparing)
		c.task("n2", swarm.TaskStateShutdown)
		c.task("n3", swarm.TaskStatePending)
		for node, image := range map[string]string{"n0": appRef, "n1": "other@" + app.Digest, "n2": appRef, "n3": appRef, "": appRef} {
			if err := c.client("n1").Permit(c.t.Context(), image, node); !errdefs.IsPermissionDenied(err) {
				c.t.Errorf("%s for %q: %v, want a denial", image, node, err)
			}
		}
		if err := c.client("n0").Permit(c.t.Context(), "docker.io/library/"+app.Key(), "n1"); err != nil {
			c.t.Error(err)
		}
	})
}

// Nothing that a node without tasks sends gives it a source, or makes the leader remember anything.
func FuzzRequest(f *testing.F) {
	for _, step := range []string{"locate", "busy", "done", "quit", "permit", "needed", ""} {
		f.Add(`{"Step":"` + step + `","Images":["` + appRef + `"],"Peer":"n0","Failed":["x"]}`)
	}
	f.Add(`{"Step":"locate"}`)
	f.Fuzz(func(t *testing.T, text string) {
		var req protocol.ImageRequest
		if json.Unmarshal([]byte(text), &req) != nil {
			return
		}
		simulate(t, 2, func(c *cluster) {
			c.task("n0", swarm.TaskStateRunning)
			var reply protocol.ImageReply
			c.client("n1").Call(c.t.Context(), "", req, &reply)
			if reply.Source.NodeID != "" || len(c.server.spreads) > 0 {
				c.t.Errorf("the reply is %+v, and the leader tracks %d images", reply, len(c.server.spreads))
			}
		})
	})
}

func TestRegistryHasLostImage(t *testing.T) {
	for _, nodes := range []int{2, 2 * protocol.MaxImageSources} {
		simulate(t, nodes, func(c *cluster) {
			c.resign()
			c.pin()
			clear(c.has)
			c.start("n1")(nil, pullTime, 1)
		})
	}
}

// All nodes but n0 have fetched the image once, and have removed it since.
func TestPrunedNodes(t *testing.T) {
	const nodes = 200
	simulate(t, nodes, func(c *cluster) {
		c.resign()
		c.pin()
		c.start(names(nodes)[1:]...)(nil, time.Minute, 0)
		for _, id := range names(4)[1:] {
			c.has = map[string]bool{"n0": true}
			c.start(id)(nil, fetchTime, 0)
		}
		if n := len(c.server.spreads[app.Key()].holders); n == nodes {
			c.t.Errorf("%d holders, want none of those that have failed", n)
		}
	})
}
