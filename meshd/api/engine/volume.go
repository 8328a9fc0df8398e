package engine

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

// errClusterVolume is the error for cluster volumes, which need the engine's own swarm mode.
var errClusterVolume = fault.New(http.StatusNotImplemented, "cluster volumes (CSI) are not available in meshd; use a volume driver")

// volumeCreate forwards the request to the engine unless it is for a cluster volume.
func (e *Engine) volumeCreate(w http.ResponseWriter, r *http.Request) error {
	body, err := wire.ReadBody(w, r)
	if err != nil {
		return err
	}
	var spec struct{ ClusterVolumeSpec *json.RawMessage }
	if err := json.Unmarshal(body, &spec); err != nil {
		return fault.Invalid("invalid JSON: %v", err)
	}
	if spec.ClusterVolumeSpec != nil {
		return errClusterVolume
	}
	return e.Forward(w, wire.WithBody(r, body))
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
