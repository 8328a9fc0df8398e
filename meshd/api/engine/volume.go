package engine

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path"
	"time"

	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// errClusterVolume is the error for cluster volumes, which need the engine's own swarm mode.
var errClusterVolume = fault.New(http.StatusNotImplemented, "cluster volumes (CSI) are not available in meshd; use a volume driver")

// volumeCreate forwards the request to the engine unless it is for a cluster volume.
func (e *Engine) volumeCreate(w http.ResponseWriter, r *http.Request) error {
	body, err := wire.PeekBody(w, r)
	if err != nil {
		return err
	}
	var spec struct{ ClusterVolumeSpec *json.RawMessage }
	if wire.DecodeLikeEngine(body, &spec) && spec.ClusterVolumeSpec != nil {
		return errClusterVolume
	}
	return e.Forward(w, r)
}

// Custodian knows which volumes of this node have data of the cluster.
type Custodian interface {
	// ProtectedVolumes returns the names of those that a prune must spare. Only the named ones need a manager.
	ProtectedVolumes(ctx context.Context, named bool) ([]string, error)
	// GiveUpVolume calls remove, which reports whether the volume is gone, and tells the managers that a user has asked for that. It
	// reports whether they had a record of it.
	GiveUpVolume(ctx context.Context, name string, remove func() bool) bool
	// DirectoryUser names a container that runs with the directory for which a volume stands, or returns "".
	DirectoryUser(ctx context.Context, name string) string
}

// RemoveVolume tells the cluster that the tasks of a volume may start afresh. That holds also if the volume is already gone.
func (e *Engine) RemoveVolume(w http.ResponseWriter, r *http.Request) (err error) {
	name := path.Base(r.URL.Path)
	if e.Custodian == nil || volumes.Anonymous(name) {
		return e.Forward(w, r)
	}
	var status int
	var header http.Header
	var body []byte
	known := e.Custodian.GiveUpVolume(r.Context(), name, func() bool {
		if user := e.Custodian.DirectoryUser(r.Context(), name); user != "" {
			err = fault.New(http.StatusConflict, "remove %s: volume is in use - [%s]", name, user)
			return false
		}
		status, header, body, err = e.Fetch(r)
		return status == http.StatusNoContent || status == http.StatusNotFound
	})
	if err != nil {
		return err
	}
	if known {
		status, body = http.StatusNoContent, nil
	}
	return WriteResponse(w, status, header, body)
}

// clusterVolume handles updates of volumes, which Docker supports only for cluster volumes.
func clusterVolume(http.ResponseWriter, *http.Request) error { return errClusterVolume }

// sizeTimeout limits how long the engine may take to compute the sizes of volumes.
const sizeTimeout = 30 * time.Second

// VolumeSizes returns the sizes of the engine's volumes in bytes, as far as it knows them.
func (e *Engine) VolumeSizes(ctx context.Context) (map[string]uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	body, err := e.Open(ctx, "/system/df?type=volume&verbose=1")
	if err != nil {
		return nil, err
	}
	defer body.Close()
	var usage struct {
		Volumes     []volume.Volume
		VolumeUsage struct{ Items []volume.Volume } // from usageVersion on
	}
	if err := json.NewDecoder(io.LimitReader(body, maxResponse)).Decode(&usage); err != nil {
		return nil, fmt.Errorf("read the sizes of volumes: %w", err)
	}
	sizes := map[string]uint64{}
	for _, v := range append(usage.Volumes, usage.VolumeUsage.Items...) {
		if v.UsageData != nil && v.UsageData.Size >= 0 {
			sizes[v.Name] = uint64(v.UsageData.Size)
		}
	}
	return sizes, nil
}
