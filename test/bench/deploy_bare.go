package main

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/test/bench/table"
)

// enginesAlone is the column of measureEngines.
const enginesAlone = "engines alone"

// measureEngines does the least work of a deploy through the engines' API. The push is not counted. All engines pull at once, and each starts a container
// on its default bridge as soon as the rollout allows it. No old container stops, and no client calls.
func (d *deployer) measureEngines(ctx context.Context, t *table.Table, how rollout) error {
	if err := errors.Join(d.build(ctx, baseImage, d.tag, changeSize), d.docker(ctx, "", "push", d.tag)); err != nil {
		return err
	}
	engines, err := enginesOf(ctx, d.lab)
	if err != nil {
		return err
	}
	for _, e := range engines {
		defer e.Close()
	}
	s := newBareService(engines, len(engines), []string{network.NetworkBridge})
	s.image = d.tag
	var turn sync.Mutex
	begun := time.Now()
	err = s.each(len(engines), func(slot int) error {
		if slot > 0 { // the first engine has built the image
			if err := pull(ctx, engines[slot], d.tag); err != nil {
				return err
			}
		}
		if err := s.create(ctx, slot); err != nil {
			return err
		}
		if how.parallelism == 1 {
			turn.Lock()
			defer turn.Unlock()
		}
		return s.run(ctx, slot)
	})
	t.Add(how.row(deployed, "s"), enginesAlone, time.Since(begun).Seconds())
	return errors.Join(err, s.remove(ctx))
}

func pull(ctx context.Context, engine *client.Client, image string) error {
	progress, err := engine.ImagePull(ctx, image, client.ImagePullOptions{})
	if err != nil {
		return err
	}
	defer progress.Close()
	return progress.Wait(ctx)
}

// printEnginesAlone writes the results of measureEngines.
func printEnginesAlone(w io.Writer, t *table.Table) {
	table.Head(w, "", enginesAlone+", s", "ratio to Docker Swarm")
	for _, how := range rollouts() {
		row := how.row(deployed, "s")
		if alone := t.Values(row, enginesAlone); len(alone) > 0 {
			table.Row(w, how.String(), table.Spread(alone), table.Ratio(alone, t.Values(row, dockerSwarm)))
		}
	}
}
