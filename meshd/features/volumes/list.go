package volumes

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// sizesLimits leaves time for a node's engine to read all directories of its volumes.
var sizesLimits = rpc.Fanout{Parallel: 16, Each: 40 * time.Second}

// maxOthers limits Volume.Others. The volume of a global service is on every node.
const maxOthers = 10

func volumeOf(v *store.View, c *store.Volume, copies []*store.Volume) volumesapi.Volume {
	out := volumesapi.Volume{
		Name: c.Name, NodeID: c.NodeID, Hostname: c.Hostname, NodeState: "removed", Services: c.Services, Remote: c.Remote, Released: c.Released,
	}
	if n := v.Node(c.NodeID); n != nil {
		out.NodeState = n.Status.State
	}
	out.Removed = slices.DeleteFunc(slices.Clone(c.Services), func(name string) bool { return v.ServiceByName(name) != nil })
	out.Invalid, out.Missing, out.Replaced = c.Stale, c.Missing, volumes.TakesReplacement(v, c)
	out.Outdated = volumes.Outdated(c)
	if op := volumes.OpOn(v, c.Name, c.NodeID); op != nil {
		out.Operation = string(op.Action)
	}
	if !c.Remote {
		out.Others = hostsOf(copies, func(o *store.Volume) bool { return o != c })
	}
	return out
}

// hostsOf returns the hostnames of some of the copies on own disks that match.
func hostsOf(copies []*store.Volume, match func(*store.Volume) bool) (out []string) {
	for _, c := range copies {
		if len(out) == maxOthers {
			break
		}
		if !c.Remote && !c.Stale && !c.Missing && match(c) {
			out = append(out, c.Hostname)
		}
	}
	slices.Sort(out)
	return out
}

func listVolumes(r member.Request) ([]volumesapi.Volume, error) {
	var out []volumesapi.Volume
	nodes := map[string]*store.Node{}
	r.Control.Store().View(func(v *store.View) {
		byName := map[string][]*store.Volume{}
		for _, vol := range v.Volumes() {
			byName[vol.Name] = append(byName[vol.Name], vol)
			if n := v.Node(vol.NodeID); placement.Reached(n) {
				nodes[n.ID] = n
			}
		}
		expires, keptBy := map[string]time.Time{}, map[string]string{}
		for _, op := range v.VolumeOps() {
			for _, k := range op.Kept {
				key := store.VolumeKey(k.Name, k.NodeID)
				expires[key], keptBy[key] = k.Until, string(op.Action)
			}
		}
		for _, copies := range byName {
			for _, vol := range copies {
				shown := volumeOf(v, vol, copies)
				shown.Expires, shown.KeptBy = expires[vol.Key()], keptBy[vol.Key()]
				out = append(out, shown)
			}
		}
		addBackups(v, out)
	})
	slices.SortFunc(out, func(a, b volumesapi.Volume) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Hostname, b.Hostname))
	})
	if wire.IsSet(r.Request, "size") { // each node reads all its volumes
		if err := access.UserOf(r.Context()).Require(access.Operate, "measuring volumes"); err != nil {
			return nil, err
		}
		addSizes(r.Context(), r.Control, slices.Collect(maps.Values(nodes)), out)
	}
	return out, nil
}

// addSizes sets the sizes of the volumes on those nodes that respond.
func addSizes(ctx context.Context, c member.Control, nodes []*store.Node, list []volumesapi.Volume) {
	sizes, ask := map[string]volumesapi.Sizes{}, member.AskNode(c, volumesapi.NodeSizes)
	rpc.AskAll(ctx, nodes, sizesLimits, ask, func(i int, of volumesapi.Sizes, _ error) { sizes[nodes[i].ID] = of })
	for i, vol := range list {
		if size, known := sizes[vol.NodeID][vol.Name]; known {
			list[i].Size = &size
		}
	}
}

func (h handlers) volumeSizes(r member.Request, _ endpoint.None) (volumesapi.Sizes, error) {
	return h.engine.VolumeSizes(r.Context())
}

// addBackups sets the state of the backups of each volume.
func addBackups(v *store.View, list []volumesapi.Volume) {
	worst := map[string]string{}
	for _, t := range slices.Backward(BackupFailures(&check.Case{View: v, Now: time.Now()})) {
		worst[t.Repository] = t.Reason
	}
	sharing := map[[2]string][]string{} // the services that back up a volume on a host without owning it
	for _, r := range v.Repositories() {
		k := [2]string{r.Volume, r.Hostname}
		sharing[k] = append(sharing[k], r.Service)
	}
	for i := range list {
		vol := &list[i]
		c := v.Volume(vol.Name, vol.NodeID)
		for _, service := range slices.Concat(c.Services, sharing[[2]string{c.Name, c.Hostname}]) {
			r := schedule.RepositoryOf(v, service, c)
			if r.Newest.Time.After(vol.BackedUp) {
				vol.BackedUp = r.Newest.Time
			}
			vol.BackupProblem = cmp.Or(vol.BackupProblem, worst[r.Path])
		}
	}
}
