package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/mirror"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	exportOrder = disk.Order[request, Exported]("export")
	// importOrder fills a staging copy, and returns the size of the files.
	importOrder = disk.Order[request, int64]("import")
)

// request names a volume, and a stream that a manager offers. The stream of an import has the ID of the operation.
type request struct {
	Manager, ID, Volume string
	Mark                protocol.VolumeID `json:",omitempty"`
	// MaxPause is as in Source.
	MaxPause time.Duration `json:",omitempty"`
}

// Exported says why an archive may not show a single moment. It is zero if it does.
type Exported struct {
	// Writer is the name of a container that ran with write access to the volume.
	Writer string
	// Changed is set if files have changed during the export.
	Changed bool
}

// Import returns the leader's action for imports. A stream cannot be read twice, so an attempt after one that has begun it fails.
func Import(c disk.Client) operations.Action {
	return operations.Action{Copy: func(ctx context.Context, r *operations.Run) error {
		op := r.Op()
		size, err := importOrder.Give(ctx, c, op.To, request{Manager: op.Uploader, ID: op.ID, Volume: op.Volumes[0]}, func(p disk.Progress) {
			r.Report(operations.Progress{Step: "unpacking", Done: p.Done})
		})
		if err != nil {
			return err
		}
		return r.Update(ctx, func(_ *store.Tx, op *store.VolumeOp) error { op.Bytes = max(size, 0); return nil })
	}}
}

// node carries out the orders.
type node struct {
	disk     *disk.Node
	managers http.RoundTripper
	copier   Copier
}

// Copier is the method Copy of snapshots.Node.
type Copier func(ctx context.Context, v disk.Volume, maxPause time.Duration, use func(ctx context.Context, dir string) error) (bool, error)

// Register lets a node export and import its volumes. It reaches managers over bulk.
func Register(d *disk.Node, managers http.RoundTripper, copier Copier) {
	n := node{d, managers, copier}
	exportOrder.Handle(d, n.export)
	importOrder.Handle(d, n.stage)
}

var errInterrupted = errors.New("the transfer was interrupted")

// call opens the stream of a request.
func (n node) call(ctx context.Context, method string, in request, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+in.Manager+StreamsPath+in.ID, body)
	if err != nil {
		return nil, err
	}
	resp, err := n.managers.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %s", errInterrupted, err.Error()) // without its class, which would make the leader retry
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, errInterrupted
	}
	return resp, nil
}

func (n node) export(ctx context.Context, in request, _ func(disk.Progress)) (out Exported, _ error) {
	v, err := n.disk.OpenMarked(ctx, in.Volume, in.Mark)
	if err != nil {
		return out, err
	}
	before, err := n.observe(ctx, v, &out)
	if err != nil {
		return out, err
	}
	if in.MaxPause > 0 && out.Writer != "" {
		send := func(ctx context.Context, dir string) error { v.Dir = dir; return n.send(ctx, in, v) }
		if copied, err := n.copier(ctx, v, in.MaxPause, send); copied || err != nil {
			return Exported{}, err
		}
	}
	if err := n.send(ctx, in, v); err != nil {
		return out, err
	}
	after, err := n.observe(ctx, v, &out)
	if out.Changed = before != after; out.Changed && out.Writer != "" && in.MaxPause > 0 && err == nil {
		return out, fmt.Errorf("container %s has changed files during the export: stop it, or export again "+
			"when the node has twice the volume's size free for a temporary copy", out.Writer)
	}
	return out, err
}

// observe notes a container that may write to a volume, and returns a stamp that changes with the files.
func (n node) observe(ctx context.Context, v disk.Volume, out *Exported) (string, error) {
	users, err := n.disk.Users(ctx, v.Name)
	if err != nil {
		return "", err
	}
	for _, u := range users {
		if u.Running && u.Writes && !u.Paused {
			out.Writer = u.Name
		}
	}
	_, stamp, err := disk.Measure(ctx, v.Dir)
	return stamp, err
}

func (n node) send(ctx context.Context, in request, v disk.Volume) error {
	body, w := io.Pipe()
	written := make(chan error)
	go func() {
		err := writeTree(ctx, w, v.Dir, v.Shift())
		w.CloseWithError(err)
		written <- err
	}()
	resp, err := n.call(ctx, http.MethodPut, in, body)
	if err == nil {
		resp.Body.Close()
	}
	body.Close()
	if cause := <-written; err == nil || cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
		return cause
	}
	return err
}

func (n node) stage(ctx context.Context, in request, report func(disk.Progress)) (size int64, err error) {
	err = n.disk.Fill(ctx, in.ID, in.Volume, disk.Size{}, func(ctx context.Context, v disk.Volume) error {
		resp, err := n.call(ctx, http.MethodGet, in, nil)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		strip, err := strconv.Atoi(resp.Header.Get(stripHeader))
		if err != nil {
			return err
		}
		w, err := mirror.NewWriter(v.Dir, v.Shift())
		if err != nil {
			return err
		}
		defer w.Close()
		rooted := false
		err = extract(ctx, resp.Body, strip, func(e mirror.Entry, content io.Reader) error {
			rooted = rooted || e.Path == "."
			return w.Add(e, readerFunc(func(p []byte) (int, error) {
				read, err := content.Read(p)
				size += int64(read)
				report(disk.Progress{Done: size})
				return read, err
			}))
		})
		if err == nil && !rooted {
			err = n.keepRoot(ctx, in.Volume, w)
		}
		if err != nil {
			return err
		}
		return w.Finish()
	})
	return size, err
}

// keepRoot gives the new top folder the attributes of the present one, since the task may not run as root. Archives of "tar -c *" lack them.
func (n node) keepRoot(ctx context.Context, name string, w *mirror.Writer) error {
	v, err := n.disk.Open(ctx, name)
	if errdefs.IsNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	root, err := mirror.Stat(v.Dir, v.Shift())
	if err != nil {
		return err
	}
	return w.Add(root, nil)
}
