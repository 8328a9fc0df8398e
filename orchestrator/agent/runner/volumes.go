package runner

import (
	"context"
	"strings"

	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"
	"github.com/moby/sys/mountinfo"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Volumes implements agent.Engine.
func (r *Runner) Volumes(ctx context.Context) ([]protocol.Volume, <-chan struct{}, error) {
	list, err := r.engine().VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return nil, r.volumes, convertError(err)
	}
	var out []protocol.Volume
	for _, v := range list.Items {
		if named := (protocol.Volume{Name: v.Name}); named.Valid() && !volumes.Anonymous(v.Name) {
			named.Remote = !onOwnDisk(v)
			if v.Driver == "local" || len(v.Options) > 0 { // the engine lacks the options of a plugin's volume that another node created
				named.Options = volumes.Checksum(v.Driver, v.Options)
			}
			out = append(out, named)
		}
	}
	return out, r.volumes, nil
}

// onOwnDisk reports whether the data of a volume is on this node's own disk. A volume may be bound to a directory on a network file system.
// Its type comes from the table of mounts, because statfs hangs if the server is down.
func onOwnDisk(v volume.Volume) bool {
	if !volumes.OnOwnDisk(v.Driver, v.Options) {
		return false
	}
	dir := v.Options["device"]
	if !strings.Contains(v.Options["o"], "bind") {
		return true
	}
	mounts, _ := mountinfo.GetMounts(mountinfo.ParentsFilter(dir)) // without the table, the volume counts as local
	var nearest mountinfo.Info
	for _, m := range mounts {
		if below(dir, m.Mountpoint) && len(m.Mountpoint) >= len(nearest.Mountpoint) {
			nearest = *m
		}
	}
	return volumes.OnOwnDisk(v.Driver, map[string]string{"type": nearest.FSType})
}
