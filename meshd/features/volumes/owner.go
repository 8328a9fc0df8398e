package volumes

import (
	"slices"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func releaseVolume(r member.Request) ([]volumesapi.Volume, error) {
	var out []volumesapi.Volume
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		name := r.ID()
		nodeID, err := volumeNode(tx.View, name, r.URL.Query().Get("node"))
		if err != nil {
			return err
		}
		held, err := volumes.Holding(tx.View, name, nodeID)
		out = nil
		for _, vol := range held {
			shown, copies := volumeOf(tx.View, vol, nil), tx.VolumesNamed(name)
			shown.Others = hostsOf(copies, func(o *store.Volume) bool { return !o.Released && !slices.Contains(held, o) })
			shown.Stale = hostsOf(copies, func(o *store.Volume) bool { return o.Released })
			out = append(out, shown)
			if !wire.IsSet(r.Request, "dry-run") {
				volumes.Release(tx, vol)
			}
		}
		return err
	})
	return out, err
}

// volumeNode returns the ID of the node that a user means, or "" for none. It also finds removed nodes that have a copy of the volume.
func volumeNode(v *store.View, name, ref string) (string, error) {
	if ref == "" {
		return "", nil
	}
	for _, c := range v.VolumesNamed(name) {
		if v.Node(c.NodeID) == nil && (c.Hostname == ref || c.NodeID == ref) {
			return c.NodeID, nil
		}
	}
	n, err := lookup.Node(v, ref)
	if err != nil {
		return "", err
	}
	return n.ID, nil
}

func adoptVolumes(r member.Request, a volumesapi.VolumeAdoption) (none endpoint.None, _ error) {
	if err := spec.ValidateService(&a.Spec); err != nil {
		return none, err
	}
	return none, store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		volumes.Adopt(tx, a.Spec, a.Nodes)
		return nil
	})
}
