package disk

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Client gives orders to nodes. All its calls may be repeated. Their errors have these classes of errdefs:
//
//	Unavailable         a node or its engine did not respond, or a later order has taken over
//	Conflict            a container runs with a volume, or has changed it
//	ResourceExhausted   the disk has no room
//	NotFound            a volume does not exist
//	NotImplemented      meshd cannot do it with this kind of volume
//	FailedPrecondition  the operation cannot succeed any more
type Client struct {
	// Nodes reaches the nodes through their tunnels.
	Nodes http.RoundTripper
}

const (
	orderInventory = Order[request, map[string]source]("survey")
	orderSend      = Order[request, struct{}]("send")
	orderReceive   = Order[request, received]("receive")
	orderInstall   = Order[request, outcome]("install")
	orderSetAside  = Order[request, outcome]("set-aside")
	orderDiscard   = Order[request, outcome]("discard")
	orderRemove    = Order[string, struct{}]("remove")
)

// request is an operation as a node sees it.
type request struct {
	ID       string
	Created  time.Time
	Volumes  []string
	From, To string
	Marks    protocol.VolumeIDs            `json:",omitempty"`
	Pass     Pass                          `json:",omitzero"`
	Sources  map[string]source             `json:",omitempty"`
	Specs    map[string]storage.VolumeSpec `json:",omitempty"`
	// Abandoned says that the tasks will not come to this node.
	Abandoned bool `json:",omitempty"`
}

func requestOf(op *store.VolumeOp) request {
	return request{ID: op.ID, Created: op.CreatedAt, Volumes: op.Volumes, From: op.From, To: op.To, Marks: op.Marks}
}

// source describes a volume before a pass.
type source struct {
	Spec  storage.VolumeSpec
	Size  Size
	Stamp string
}

// received is the result of a pass on the receiver. Installed says that it already has this data in its volumes.
type received struct {
	Copied
	Installed bool
}

// outcome is what an operation has set aside on a node so far.
type outcome struct {
	Kept    []string `json:",omitempty"`
	Changed bool     `json:",omitempty"`
}

// Pass configures one pass of a move.
type Pass struct {
	// Rate limits the bytes per second, if it is positive.
	Rate int64
	// Last makes the copy ready for Install. The pass fails if a container runs with a volume, or if one changes.
	Last bool
}

// Copied has the size of the volumes, and how many bytes of them a pass had to send.
type Copied struct{ Bytes, Sent int64 }

// senderGrace is how long Copy waits for the sender to say why the receiver has lost its connection.
const senderGrace = time.Second

// Copy updates the staging copies on op.To from the volumes on op.From. progress may be nil, and is called concurrently. If the operation
// has installed them already, Copy only checks that the source has not changed since.
func (c Client) Copy(ctx context.Context, op *store.VolumeOp, pass Pass, progress func(Progress)) (_ Copied, err error) {
	req := requestOf(op)
	req.Pass = pass
	measured := func(p Progress) {
		if progress != nil && pass.Last && p.Step == stepMeasuring {
			progress(p)
		}
	}
	req.Sources, err = orderInventory.Give(ctx, c, op.From, req, measured)
	if err != nil {
		return Copied{}, err
	}
	measured(Progress{Step: stepMeasuring}) // nothing is copied yet
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	granted, sent := make(chan struct{}), make(chan error, 1)
	go func() {
		grant := sync.OnceFunc(func() { close(granted) })
		_, err := orderSend.Give(ctx, c, op.From, req, func(p Progress) { grant(); measured(p) })
		sent <- err
		if grant(); err != nil {
			time.AfterFunc(senderGrace, cancel)
		}
	}()
	<-granted
	got, err := orderReceive.Give(ctx, c, op.To, req, progress)
	switch {
	case err == nil && !got.Installed:
		err = <-sent
	case errdefs.IsUnavailable(err) || errdefs.IsCanceled(err):
		defer time.AfterFunc(senderGrace, cancel).Stop()
		if cause := <-sent; cause != nil && !errdefs.IsCanceled(cause) {
			err = cause
		}
	default:
		cancel()
		<-sent //nolint:errcheck // the receiver has the cause, or needs nothing
	}
	return Copied{max(got.Bytes, 0), max(got.Sent, 0)}, err
}

// Install replaces the data of all volumes on op.To by their staging copies, and returns where their former data is. specs describes
// volumes that may not exist there, and is nil for a move. Once the node has begun, it completes the install even without a manager.
// Any other error than errdefs.ErrUnavailable means that it has not begun. progress may be nil.
func (c Client) Install(
	ctx context.Context, op *store.VolumeOp, specs map[string]storage.VolumeSpec, progress func(Progress),
) ([]store.KeptVolume, error) {
	req := requestOf(op)
	req.Specs = specs
	aside, err := c.keep(ctx, orderInstall, op.To, req, progress)
	return aside.Kept, err
}

// Aside lists the volumes that an operation has set aside on a node.
type Aside struct {
	Kept []store.KeptVolume
	// Changed says that they may have data that the last pass has not copied.
	Changed bool
}

// SetAside gives the stale copies on a node new names. It skips those that are missing, and those that a later operation has installed.
func (c Client) SetAside(ctx context.Context, op *store.VolumeOp, node string) (Aside, error) {
	return c.keep(ctx, orderSetAside, node, requestOf(op), nil)
}

// Discard ends an operation on a node, and returns all that it has set aside there. It removes the staging copies, and after a
// failure the empty volumes of containers that were prepared on op.To. It never touches installed data.
func (c Client) Discard(ctx context.Context, op *store.VolumeOp, node string) ([]store.KeptVolume, error) {
	req := requestOf(op)
	req.Abandoned = op.Phase == store.OpFailed && !op.Switched && node == op.To && op.From != "" && node != op.From
	aside, err := c.keep(ctx, orderDiscard, node, req, nil)
	return aside.Kept, err
}

// Remove deletes a volume that was set aside. It returns nil if there is none.
func (c Client) Remove(ctx context.Context, v store.KeptVolume) error {
	_, err := orderRemove.Give(ctx, c, v.NodeID, v.Name, nil)
	return err
}

// keep gives an order that may set volumes aside, and checks their names.
func (c Client) keep(ctx context.Context, o Order[request, outcome], node string, req request, progress func(Progress)) (Aside, error) {
	got, err := o.Give(ctx, c, node, req, progress)
	if err != nil {
		return Aside{}, err
	}
	out := Aside{Changed: got.Changed}
	for i, name := range got.Kept {
		known := slices.ContainsFunc(req.Volumes, func(v string) bool { return strings.HasPrefix(name, keptPrefix(v)) })
		if !known || checkNames(name) != nil || i >= 2*len(req.Volumes) {
			return Aside{}, errInvalidResult
		}
		out.Kept = append(out.Kept, store.KeptVolume{Name: name, NodeID: node})
	}
	return out, nil
}

// keptPrefix returns how the names of a volume's former data begin. It leaves room for the time in the longest name.
func keptPrefix(name string) string { return name[:min(len(name), 220)] + ".old-" }
