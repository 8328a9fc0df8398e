package mesh

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Volume is a named volume on one node.
type Volume = report.Volume

// VolumeAdoption says where the data of a service is that is about to be created.
type VolumeAdoption struct {
	Spec swarm.ServiceSpec
	// Nodes has the ID of a node for each slot.
	Nodes map[int]string
}

// sizesTimeout limits how long a manager waits for the sizes of a node's volumes. The node's engine reads all their directories.
const sizesTimeout = 40 * time.Second

// maxOthers limits Volume.Others. The volume of a global service is on every node.
const maxOthers = 10

func volumeOf(v *store.View, c *store.Volume, copies []*store.Volume) Volume {
	out := Volume{Name: c.Name, NodeID: c.NodeID, Hostname: c.Hostname, NodeState: "removed", Services: c.Services, Remote: c.Remote, Released: c.Released}
	if n := v.Node(c.NodeID); n != nil {
		out.NodeState = n.Status.State
	}
	out.Removed = slices.DeleteFunc(slices.Clone(c.Services), func(name string) bool { return v.ServiceByName(name) != nil })
	out.Invalid, out.Missing, out.Replaced = c.Stale, c.Missing, volumes.TakesReplacement(v, c)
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

// listVolumes returns the named volumes of all nodes. With the parameter size, it asks the nodes for their sizes.
func (h *Handlers) listVolumes(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out []Volume
	nodes := map[string]*store.Node{}
	err := lookup.View(c.Store(), func(v *store.View) error {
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
		return v.Require("listing the volumes of all nodes", store.Need{Level: store.LevelKinds})
	})
	if err != nil {
		return err
	}
	slices.SortFunc(out, func(a, b Volume) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Hostname, b.Hostname)) })
	if wire.IsSet(r, "size") {
		addSizes(r.Context(), c, nodes, out)
	}
	wire.ReplyList(w, out)
	return nil
}

// addSizes sets the sizes of the volumes on those nodes that respond.
func addSizes(ctx context.Context, c member.Control, nodes map[string]*store.Node, list []Volume) {
	sizes := map[string]*map[string]uint64{}
	var g errgroup.Group
	g.SetLimit(parallelChecks)
	for id, n := range nodes {
		of := new(map[string]uint64)
		sizes[id] = of
		g.Go(func() error { return getReport(ctx, c, n, "volumes", sizesTimeout, of) })
	}
	_ = g.Wait() // the sizes of a node that fails are unknown
	for i, vol := range list {
		if of := sizes[vol.NodeID]; of != nil {
			if size, known := (*of)[vol.Name]; known {
				list[i].Size = &size
			}
		}
	}
}

// volumeSizes returns the sizes of this node's volumes in bytes, by name.
func (h *Handlers) volumeSizes(w http.ResponseWriter, r *http.Request) error {
	sizes, err := h.VolumeSizes(r.Context())
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, sizes)
	return nil
}

// releaseVolume lets the tasks that wait for a volume start without it, and returns the copies that it has released. The parameter node
// selects one of them. With dry-run, it changes nothing.
func (h *Handlers) releaseVolume(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out []Volume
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
func (h *Handlers) adoptVolumes(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var a VolumeAdoption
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

// volumeFindings returns a finding for each volume that is missing or split, for each task that waits for its volume, and one if tasks may
// lose theirs because of the swarm's age.
func volumeFindings(c member.Control) (out []doctor.Finding) {
	c.Store().View(func(v *store.View) {
		for _, n := range v.Nodes() {
			if why := placement.FullDisk(n); why != "" && placement.Reached(n) {
				out = append(out, doctor.FullDisk(n.Hostname(), why))
			}
		}
		problems := volumes.Problems(v)
		for _, p := range problems {
			out = append(out, doctor.WrongData(p.Says, p.Advice, p.Harmless))
		}
		var unprotected []string
		for _, s := range v.Services() {
			for _, reason := range volumes.IgnoredOptions(v, s, services.Tasks(s.Spec.Mode, 0)) {
				out = append(out, doctor.IgnoredVolumeOptions(s.Spec.Name, reason, volumes.OptionsAdvice))
			}
			if !volumes.HasAny(&s.Spec.TaskTemplate) {
				continue
			}
			if value := s.Spec.Labels[label.Volume]; value != volumes.Pinned && value != volumes.Anywhere && len(volumes.Owned(s.Spec.Mode, &s.Spec.TaskTemplate)) > 0 {
				unprotected = append(unprotected, s.Spec.Name)
			}
			for _, t := range v.TasksOfService(s.ID) {
				reason, advice := scheduler.WaitsForVolume(t.Status.Err)
				reported := slices.ContainsFunc(problems, func(p volumes.Problem) bool { return !p.Harmless && strings.HasPrefix(p.Says, reason) })
				if reason != "" && !reported && tasklife.Wanted(t) && !tasklife.Placed(t) {
					out = append(out, doctor.WaitingForVolume(strings.TrimSuffix(lookup.TaskName(v, t), "."+t.ID), reason, advice))
				}
			}
		}
		if cl := v.Cluster(); len(unprotected) > 0 && cl != nil && !volumes.Pins(cl) && cl.Spec.Labels[label.Volume] == "" {
			out = append(out, doctor.UnpinnedVolumes(unprotected))
		}
	})
	return out
}
