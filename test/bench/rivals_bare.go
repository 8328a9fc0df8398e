package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
)

// bareGoal is the ratio of meshd's time to that of the engines alone that meshd aims at.
const bareGoal = 1.15

// bareKind is a network of containers that are started without any swarm. Its name is a column of the table.
type bareKind struct{ name, network string }

const bareBridge = "bare"

// bareKinds returns the cheapest network setup of a container, and the cheapest one in which the engine knows its address.
func bareKinds() []bareKind {
	return []bareKind{{"no network", network.NetworkNone}, {"one bridge network", bareBridge}}
}

// bareEngines starts as many containers as the large service has through the engines' own API. No swarm that starts its tasks through
// the engine can be faster.
func bareEngines(ctx context.Context, rivals []*rival, t *table) error {
	ours := rivals[slices.IndexFunc(rivals, func(r *rival) bool { return r.name == ourName })]
	c, err := newCreator(ctx, ours.lab)
	if err != nil {
		return err
	}
	for _, e := range c.engines {
		defer e.Close()
		if _, err := e.NetworkCreate(ctx, bareBridge, client.NetworkCreateOptions{Driver: "bridge"}); err != nil {
			return err
		}
	}
	for _, kind := range bareKinds() {
		all, err := c.raw(ctx, many, kind.network)
		if err != nil {
			return fmt.Errorf("%s: %w", kind.name, err)
		}
		t.add(created(many), kind.name, all.took)
		t.add(spentFor(many), kind.name, all.spent)
	}
	for _, e := range c.engines {
		if _, err := e.NetworkRemove(ctx, bareBridge, client.NetworkRemoveOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// printBare writes the results of bareEngines, if there are any, with their ratios to the rivals.
func printBare(w io.Writer, t *table) {
	took, spent := t.values[created(many)], t.values[spentFor(many)]
	if len(took[bareKinds()[0].name]) == 0 {
		return
	}
	fmt.Fprintf(w, "\n| %d containers through the engines' API, %d at a time | s | processor time for each, ms | ratio to Docker Swarm | meshd's ratio to it | goal |\n", many, rawAtOnce)
	fmt.Fprintln(w, "|---|---|---|---|---|---|")
	for _, kind := range bareKinds() {
		bare := took[kind.name]
		fmt.Fprintf(w, "| %s | %s | %s | %s | %s | %v |\n", kind.name, cell(bare), cell(spent[kind.name]),
			ratioOf(bare, took[dockerSwarm]), ratioOf(took[ourName], bare), bareGoal)
	}
}
