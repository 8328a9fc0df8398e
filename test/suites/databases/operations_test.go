package databases

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

var phases = []string{"queued", "copying", "holding", "starting", "done", "failed"}

// interrupt runs a command of meshctl that begins an operation, and cuts the power in the middle. The victim returns when the others have
// noticed. It returns the operation at its end.
func (d *transfers) interrupt(c cut, command ...string) volumesapi.VolumeOp {
	earlier, leader := d.awaitEnd(), d.leader()
	d.meshctl(command...)
	op := earlier
	for deadline := time.Now().Add(patience); op.ID == earlier.ID || slices.Index(phases, op.Phase) < slices.Index(phases, c.phase); time.Sleep(10 * time.Millisecond) {
		if newest, err := d.newestOperation(d.t.Context(), leader); err == nil {
			op = newest
		}
		if op.ID != earlier.ID && op.Failed() || time.Now().After(deadline) {
			d.t.Fatalf("no new operation has reached the phase %s; the newest is %+v", c.phase, op)
		}
	}
	victim := map[string]string{"source": op.From, "target": op.To, "leader": leader}[c.victim]
	d.must(d.lab.Kill(d.t.Context(), victim))
	d.t.Logf("cut the power of %s in the phase %s (from %s to %s, leader %s)", victim, op.Phase, op.From, op.To, leader)

	survivor := d.nodes[nodes[(slices.Index(nodes, victim)+1)%len(nodes)]]
	d.require(victim+" is down", func(ctx context.Context) error {
		n, err := survivor.meshd.NodeInspect(ctx, victim, client.NodeInspectOptions{})
		if err == nil && n.Node.Status.State != swarm.NodeStateDown {
			err = fmt.Errorf("it is %s", n.Node.Status.State)
		}
		return err
	})
	d.must(d.lab.Start(d.t.Context(), victim))
	d.require("all nodes are ready", d.nodesReady)
	op = d.awaitEnd()
	d.t.Logf("%s: %s %s", op.Action, op.Phase, op.Error)
	return op
}

// awaitEnd waits until the newest operation has ended, and returns it.
func (d *transfers) awaitEnd() (op volumesapi.VolumeOp) {
	d.require("the operation ends", func(ctx context.Context) (err error) {
		if op, err = d.newestOperation(ctx, nodes[0]); err == nil && !op.Ended() {
			err = fmt.Errorf("it is %+v", op)
		}
		return err
	})
	return op
}

// newestOperation asks a manager for the newest operation on the primary's volume.
func (d *transfers) newestOperation(ctx context.Context, manager string) (op volumesapi.VolumeOp, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://meshd"+volumesapi.InspectOperation.For(primary.name).Path, nil)
	if err != nil {
		return op, err
	}
	req.Close = true
	resp, err := d.lab.MeshdHTTP(manager).Do(req)
	if err != nil {
		return op, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return op, fmt.Errorf("%s: %s", req.URL.Path, resp.Status)
	}
	err = json.NewDecoder(resp.Body).Decode(&op)
	return op, err
}

func (d *drill) leader() (name string) {
	d.require("there is a leader", func(ctx context.Context) error {
		list, err := d.nodes[nodes[0]].meshd.NodeList(ctx, client.NodeListOptions{})
		if err != nil {
			return err
		}
		for _, n := range list.Items {
			if n.ManagerStatus != nil && n.ManagerStatus.Leader {
				name = n.Description.Hostname
				return nil
			}
		}
		return fmt.Errorf("none of %d nodes leads", len(list.Items))
	})
	return name
}
