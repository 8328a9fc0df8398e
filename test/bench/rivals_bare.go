package main

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/test/bench/table"
)

// bareGoal is the ratio of meshd's time to that of the engines alone that meshd aims at, for many containers.
const bareGoal = 1.15

// bareKind is the networks of containers that are started without any swarm. Its name is a column of the table.
type bareKind struct {
	name     string
	networks []string
}

// Bridge networks of the engines.
const bareBridge, bareDualStack = "bare", "bare6"

// bareKinds returns the cheapest network setup of a container, the cheapest one in which the engine knows its address, and that of a
// task, which has IPv6 on the mesh network and is on a network of its service.
func bareKinds() []bareKind {
	return []bareKind{
		{"no network", []string{network.NetworkNone}},
		{"one network", []string{bareBridge}},
		{"a task's networks", []string{bareDualStack, bareBridge}},
	}
}

// bareEngines does what the rivals do with their services, through the engines' own API. The results estimate the engine's
// share of a task's time. They are no strict lower bound, since they include the work of the engine's bridge driver.
func bareEngines(ctx context.Context, rivals []*rival, t *table.Table) error {
	// The builds take turns, because this work makes the daemons grow.
	ours := rivals[slices.IndexFunc(rivals, func(r *rival) bool { return r.name != dockerSwarm })]
	c, err := newCreator(ctx, ours.lab)
	if err != nil {
		return err
	}
	bridges := map[string]client.NetworkCreateOptions{
		bareBridge: {Driver: "bridge"},
		bareDualStack: {Driver: "bridge", EnableIPv6: new(true), IPAM: &network.IPAM{
			Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix("fd00:ba2e::/64")}},
		}},
	}
	for _, e := range c.engines {
		defer e.Close()
		for name, options := range bridges {
			if _, err := e.NetworkInspect(ctx, name, client.NetworkInspectOptions{}); err == nil {
				continue
			}
			if _, err := e.NetworkCreate(ctx, name, options); err != nil {
				return err
			}
		}
	}
	for _, kind := range bareKinds() {
		if err := ours.measureBare(ctx, c, kind, t); err != nil {
			return fmt.Errorf("%s: %w", kind.name, err)
		}
	}
	for _, e := range c.engines {
		for name := range bridges {
			// Engine 20.10 sometimes counts endpoints of removed containers and refuses. The next round then uses the network again.
			_, _ = e.NetworkRemove(ctx, name, client.NetworkRemoveOptions{})
		}
	}
	return nil
}

// measureBare adds the rows of bareRows for one kind of containers.
func (r *rival) measureBare(ctx context.Context, c *creator, kind bareKind, t *table.Table) error {
	for _, n := range []int{one, many} {
		all, err := c.raw(ctx, n, kind.networks...)
		if err != nil {
			return err
		}
		t.Add(created(n), kind.name, all.took)
		t.Add(spentFor(n), kind.name, all.spent)
	}
	service := newBareService(c.engines, r.tasks, kind.networks)
	for _, step := range []struct {
		row string
		do  func() error
	}{
		{created(r.tasks), func() error { return service.start(ctx) }},
		{r.updated(), func() error { return service.update(ctx, r.atOnce()) }},
		{containerReplaced, func() error { return service.killAndReplace(ctx) }},
	} {
		began := time.Now()
		if err := step.do(); err != nil {
			return err
		}
		t.Add(step.row, kind.name, time.Since(began).Seconds())
	}
	return service.remove(ctx)
}

// bareRows returns the rows that bareEngines measures.
func (r *rival) bareRows() []string {
	return []string{created(one), created(r.tasks), created(many), spentFor(many), r.updated(), containerReplaced}
}

// printBare writes the results of bareEngines, if there are any, with their ratios to the rivals.
func printBare(w io.Writer, t *table.Table, rows []string) {
	if len(t.Values(created(many), bareKinds()[0].name)) == 0 {
		return
	}
	table.Head(w, fmt.Sprintf("through the engines' API, %d at a time", rawAtOnce), "containers with", "",
		"ratio to Docker Swarm", "meshd's ratio to it", "goal")
	for _, row := range rows {
		theirs, ours, goal := t.Values(row, dockerSwarm), t.Values(row, ourName), ""
		if row == created(many) {
			goal = table.Goal(bareGoal)
		}
		for _, kind := range bareKinds() {
			bare := t.Values(row, kind.name)
			table.Row(w, row, kind.name, table.Spread(bare), table.Ratio(bare, theirs), table.Ratio(ours, bare), goal)
		}
	}
}
