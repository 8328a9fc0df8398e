package volumes

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/volumes/archive"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// returnTimeout is longer than a node rejects managers that know less than it does. They advise an export of its newer copy before that.
const returnTimeout = time.Minute

func (h handlers) exportVolume(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if err := CheckOwner(r.Context(), c, r.PathValue("id")); err != nil {
		return err
	}
	var vol *store.Volume
	var maxPause time.Duration
	err := lookup.View(c.Store(), func(v *store.View) (err error) {
		if vol, err = exportSource(v, r.PathValue("id"), r.URL.Query().Get("node")); err == nil {
			maxPause, err = exportPause(v, vol)
		}
		return err
	})
	if err != nil {
		return err
	}
	out := &tarResponse{w: w}
	from := archive.Source{Manager: h.node.Status().NodeID, Node: vol.NodeID, Volume: vol.Name, Mark: vol.Mark, MaxPause: maxPause}
	exported, err := h.archives.Export(r.Context(), disk.Client{Nodes: c.Nodes()}, from, out)
	for began := time.Now(); vol.Forgotten && errdefs.IsUnavailable(err) && !out.begun && time.Since(began) < returnTimeout; {
		if !tick.Sleep(r.Context(), time.Second) {
			break
		}
		exported, err = h.archives.Export(r.Context(), disk.Client{Nodes: c.Nodes()}, from, out)
	}
	switch {
	case err == nil:
		out.trailer(volumesapi.ExportResult, volumesapi.ExportComplete)
		out.trailer(volumesapi.ExportWarning, exportWarning(vol, exported))
	case !out.begun:
		return fmt.Errorf("node %s: %w", vol.Hostname, err)
	case wire.IsSet(r, "trailers"):
		out.trailer(volumesapi.ExportResult, fmt.Sprintf("node %s: %v", vol.Hostname, err))
	default:
		panic(http.ErrAbortHandler)
	}
	return nil
}

// exportSource returns the copy to export. If the user names a node, the volume need not be recorded: it may be new, or anonymous.
func exportSource(v *store.View, name, node string) (*store.Volume, error) {
	if err := checkVolumeName(name); err != nil {
		return nil, err
	}
	hasNewer := func(c *store.Volume) bool { return c.Missing && c.NewerOn == node }
	if n := v.Node(node); n != nil && slices.ContainsFunc(v.VolumesNamed(name), hasNewer) { // the record there may be of an earlier copy
		return &store.Volume{Name: name, NodeID: n.ID, Hostname: n.Hostname(), Forgotten: true}, nil
	}
	vol, err := volumes.Resolve(v, name, node)
	if node != "" && errdefs.IsNotFound(err) {
		var n *store.Node
		if n, err = lookup.Node(v, node); err == nil {
			vol = &store.Volume{Name: name, NodeID: n.ID, Hostname: n.Hostname()}
		}
	}
	if err != nil {
		return nil, err
	}
	if vol.Missing {
		return nil, fault.New(http.StatusConflict, "%s", volumes.Loss(vol))
	}
	if !placement.Reached(v.Node(vol.NodeID)) {
		return nil, fault.New(http.StatusServiceUnavailable, "cannot export volume %s: node %s is down or was removed", name, vol.Hostname)
	}
	return vol, nil
}

// exportPause returns how long the labels for backups let an export pause the writers of a copy. It is zero if all have the mode live.
func exportPause(v *store.View, vol *store.Volume) (longest time.Duration, _ error) {
	var labels []map[string]string
	for _, t := range volumes.Users(v, vol.NodeID, []string{vol.Name}) {
		if s := v.Service(t.ServiceID); s != nil && slices.Contains(volumes.Written(v, t), vol.Name) {
			labels = append(labels, s.Spec.Labels)
		}
	}
	if len(labels) == 0 { // for containers without a task
		labels = append(labels, nil)
	}
	for _, l := range labels {
		if s, err := schedule.SettingsOf(l); err != nil {
			return 0, err
		} else if s.Mode != schedule.Live {
			longest = max(longest, s.MaxPause)
		}
	}
	return longest, nil
}

func exportWarning(vol *store.Volume, e archive.Exported) string {
	switch {
	case vol.Stale || vol.Released:
		return fmt.Sprintf("the copy on node %s is not the one that tasks use", vol.Hostname)
	case e.Writer != "":
		return fmt.Sprintf("the archive may be inconsistent, because container %.200s was using the volume. For a database, stop it and export again", e.Writer)
	case e.Changed:
		return "the archive may be inconsistent, because files changed during the export"
	}
	return ""
}

// tarResponse sends the header with the first byte, so that earlier errors get an ordinary response.
type tarResponse struct {
	w     http.ResponseWriter
	begun bool
}

// Write implements io.Writer.
func (t *tarResponse) Write(p []byte) (int, error) {
	if !t.begun {
		t.begun = true
		t.w.Header().Set("Content-Type", "application/x-tar")
		t.w.Header().Set("Trailer", volumesapi.ExportResult+", "+volumesapi.ExportWarning)
	}
	return t.w.Write(p)
}

func (t *tarResponse) trailer(name, text string) {
	const maxText = 1000 // Go's client accepts 4 KiB of trailers
	t.w.Header().Set(name, url.QueryEscape(text[:min(len(text), maxText)]))
}
