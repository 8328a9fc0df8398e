package volumes

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// uploadStall ends the upload of a client that sends nothing, such as a closed laptop. Its import would block the volume's backups.
const uploadStall = 5 * time.Minute

// EngineVolumeName matches the names that the engine accepts.
var EngineVolumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

func checkVolumeName(name string) error {
	if len(name) > 255 || !EngineVolumeName.MatchString(name) {
		return fault.Invalid("invalid volume name %.100q: use 2 to 255 letters, digits and _.-, and begin with a letter or digit", name)
	}
	return nil
}

func (h handlers) importVolume(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if err := MayFill(r.Context(), c, r.PathValue("id")); err != nil {
		return err
	}
	strip, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get("strip-components"), "0"), 10, 8)
	if err != nil {
		return fault.Invalid("strip-components must be a number from 0 to 255")
	}
	op := store.VolumeOp{
		ID: store.NewID(), Action: store.ImportVolumes, Cause: store.ByRequest, Volumes: []string{r.PathValue("id")},
		Uploader: h.node.Status().NodeID, Phase: store.OpQueued, Since: time.Now(),
	}
	var plan volumesapi.ImportPlan
	err = lookup.View(c.Store(), func(v *store.View) (err error) {
		plan, err = planImport(v, new(op), r.URL.Query().Get("node"))
		return err
	})
	if err != nil {
		return err
	}
	if wire.IsSet(r, "dry-run") {
		wire.Reply(w, http.StatusOK, plan)
		return nil
	}
	conn := http.NewResponseController(w)
	_ = conn.EnableFullDuplex() // HTTP/2 needs no call
	w.Header().Set("Connection", "close")
	interrupt := func() { conn.SetReadDeadline(time.Now()) }
	body := bufio.NewReader(stallGuard{r.Body, interrupt})
	if _, err := body.Peek(1); err != nil { // this also answers "Expect: 100-continue"
		return fault.Invalid("the input is empty")
	}
	defer h.archives.Upload(plan.NodeID, op.ID, body, int(strip))()
	defer interrupt()
	if err := createImport(r.Context(), c, op, plan.NodeID, wire.IsSet(r, "replace")); err != nil {
		return err
	}
	awaitUpload(r.Context(), w, c, &op)
	return nil
}

func createImport(ctx context.Context, c member.Control, op store.VolumeOp, node string, replace bool) error {
	ctx, cancel := context.WithTimeout(ctx, member.ManagerTimeout)
	defer cancel()
	return store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
		next := op
		plan, err := planImport(tx.View, &next, node)
		if err != nil {
			return err
		}
		if plan.Replaces != "" && !replace {
			return fault.New(http.StatusConflict, "volume %s exists on node %s, and replacing it was not confirmed", op.Volumes[0], plan.Replaces)
		}
		return volumes.Create(tx, &next)
	})
}

// awaitUpload sends the operation, and keeps the request open while that may need the archive. Errors show in the operation.
func awaitUpload(ctx context.Context, w http.ResponseWriter, c member.Control, op *store.VolumeOp) {
	var shown volumesapi.VolumeOp
	c.Store().View(func(v *store.View) { shown = Describe(v, cmp.Or(v.VolumeOp(op.ID), op)) })
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusAccepted)
	_ = json.NewEncoder(w).Encode(shown)
	_ = http.NewResponseController(w).Flush()
	_ = c.Store().Await(ctx, func(v *store.View) bool {
		now := v.VolumeOp(op.ID)
		return now == nil || now.Phase != store.OpQueued && now.Phase != store.OpCopying
	})
}

// planImport sets the nodes and the service of an import, and checks that it can start.
func planImport(v *store.View, op *store.VolumeOp, node string) (plan volumesapi.ImportPlan, err error) {
	if err := checkVolumeName(op.Volumes[0]); err != nil {
		return plan, err
	}
	if node != "" {
		n, err := lookup.Node(v, node)
		if err != nil {
			return plan, err
		}
		op.To = n.ID
	}
	old, err := replacedByImport(v, op.Volumes[0], op.To)
	if err != nil {
		return plan, err
	}
	if old != nil {
		var group []string
		group, op.Service = volumes.Group(v, old)
		op.From, op.To, plan.Replaces = old.NodeID, cmp.Or(op.To, old.NodeID), old.Hostname
		if op.To != op.From && len(group) > 1 {
			return plan, fault.Invalid("the volumes %s belong together on node %s: import there, or first move or release them", strings.Join(group, ", "), old.Hostname)
		}
	}
	op.To = cmp.Or(op.To, op.Uploader)
	for _, t := range volumes.Users(v, op.From, op.Volumes) {
		if s := v.Service(t.ServiceID); s != nil && !slices.Contains(plan.Restarts, s.Spec.Name) {
			plan.Restarts = append(plan.Restarts, s.Spec.Name)
		}
	}
	plan.NodeID, plan.Hostname = op.To, operations.Hostname(v, op.To)
	plan.Warning = volumes.ReplacingMember(v, op.Service, op.Volumes[0])
	_, err = scheduler.Destination(v, op)
	return plan, err
}

// replacedByImport returns the copy that an import on a node replaces, or nil if there is none. The copy of a service is replaced wherever it
// is. Others are separate volumes on each node.
func replacedByImport(v *store.View, name, nodeID string) (*store.Volume, error) {
	valid, err := volumes.Resolve(v, name, "")
	if errdefs.IsNotFound(err) || nodeID != "" && (err != nil || len(valid.Services) == 0 || valid.Released) {
		return v.Volume(name, nodeID), nil
	}
	return valid, err
}

// stallGuard calls interrupt if a Read lasts for uploadStall.
type stallGuard struct {
	body      io.Reader
	interrupt func()
}

// Read implements io.Reader.
func (g stallGuard) Read(p []byte) (int, error) {
	defer time.AfterFunc(uploadStall, g.interrupt).Stop()
	return g.body.Read(p)
}
