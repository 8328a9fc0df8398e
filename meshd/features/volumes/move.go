package volumes

import (
	"cmp"
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func moveVolume(r member.Request, req volumesapi.MoveRequest) (volumesapi.VolumeOp, error) {
	var out volumesapi.VolumeOp
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		op, err := planMove(tx.View, r.ID(), req)
		if err != nil {
			return err
		}
		out = Describe(tx.View, op)
		return volumes.Create(tx, op)
	})
	return out, err
}

// planMove returns the operation for a request, or an error if it cannot succeed.
func planMove(v *store.View, name string, req volumesapi.MoveRequest) (*store.VolumeOp, error) {
	op := &store.VolumeOp{ID: store.NewID(), Action: store.MoveVolumes, Cause: store.ByRequest, Phase: store.OpQueued, Since: time.Now().UTC()}
	if req.Rate != "" {
		rate, err := volumes.ParseRate(req.Rate)
		if err != nil {
			return nil, err
		}
		op.Rate = cmp.Or(rate, -1)
	}
	if req.To == "" {
		return nil, fault.Invalid("name the node that gets the volume, with --to")
	}
	source, err := volumes.Resolve(v, name, req.From)
	if err != nil {
		return nil, err
	}
	if !placement.Reached(v.Node(source.NodeID)) {
		return nil, fault.New(http.StatusConflict, `volume %s is on node %s, which is down or was removed: bring it back, or use "meshctl volume restore"`, name, source.Hostname)
	}
	target, err := lookup.Node(v, req.To)
	if err != nil {
		return nil, err
	}
	op.From, op.To = source.NodeID, target.ID
	op.Volumes, op.Service = volumes.Group(v, source)
	if err := cmp.Or(volumes.Conflict(v, op), volumes.CheckSource(v, op)); err != nil {
		return nil, err
	}
	_, err = scheduler.Destination(v, op)
	return op, err
}
