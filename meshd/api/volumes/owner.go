package volumes

import (
	"net/http"
	"slices"

	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// releaseVolume lets the tasks that wait for a volume start without it, and returns the copies that it has released. The parameter node
// selects one of them. With dry-run, it changes nothing.
func releaseVolume(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out []report.Volume
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		name := r.PathValue("id")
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
			if out = append(out, shown); !wire.IsSet(r, "dry-run") {
				volumes.Release(tx, vol)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	wire.ReplyList(w, out)
	return nil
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

// adoptVolumes records where the data of a service is that an import is about to create.
func adoptVolumes(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var a report.VolumeAdoption
	if err := wire.DecodeBody(w, r, &a); err != nil {
		return err
	}
	if err := spec.ValidateService(&a.Spec); err != nil {
		return err
	}
	if err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error { volumes.Adopt(tx, a.Spec, a.Nodes); return nil }); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
