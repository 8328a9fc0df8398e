package disk

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// receive updates the staging copies from the source.
func (n *Node) receive(ctx context.Context, c call) (out received, err error) {
	for _, name := range c.Volumes {
		out.Bytes += c.Sources[name].Size.Bytes
	}
	if r := n.journal.record(c.ID); r.Phase != staging {
		out.Installed = true
		return out, checkCurrent(r, c)
	}
	copies, need, err := n.stageAll(ctx, c)
	if err != nil || len(copies) == 0 {
		return out, err
	}
	var protecting sync.WaitGroup
	defer protecting.Wait()
	protecting.Go(func() { n.protect(ctx, c) })
	complete, done := map[string]ready{}, int64(0)
	err = withRoom(ctx, copies[0].home, need, func(ctx context.Context) error {
		for _, v := range copies {
			stats, err := n.receiveVolume(ctx, c, v, func(s mirror.Stats) {
				c.report(Progress{Step: "copying", Done: min(done+s.Bytes, out.Bytes), Total: out.Bytes})
			})
			if err != nil {
				return err
			}
			s := c.Sources[v.Name]
			done, out.Sent = done+s.Size.Bytes, out.Sent+stats.Sent
			complete[v.Name] = ready{s.Spec, s.Stamp, inode(v.Dir)}
		}
		return nil
	})
	if err != nil || !c.Pass.Last {
		return out, err
	}
	return out, n.journal.save(c.ID, func(r *record) { r.Ready = complete })
}

// checkCurrent returns nil if the data that an operation has installed is still that of its source.
func checkCurrent(r record, c call) error {
	if r.Phase == ended {
		return errEnded
	}
	for _, name := range c.Volumes {
		if r.Ready[name].Stamp != c.Sources[name].Stamp {
			return rpc.Errorf(errdefs.ErrFailedPrecondition, "volume %s has changed since its copy was completed", name)
		}
	}
	return nil
}

// stageAll returns the staging copies for a pass, and the room that those need which this process has not begun to receive.
func (n *Node) stageAll(ctx context.Context, c call) (copies []Volume, need Size, err error) {
	for _, name := range c.Volumes {
		if err := n.reserveName(ctx, name, c.Sources[name].Spec); err != nil {
			return nil, need, err
		}
		v, err := n.staged(ctx, c.ID, name)
		if err != nil {
			return nil, need, err
		}
		if c.receivers[name] == nil || empty(v.Dir) {
			delete(c.receivers, name)
			has, _, _ := Measure(ctx, v.Dir) // zero if it does not exist
			all := c.Sources[name].Size
			need = Size{need.Bytes + max(all.Bytes-has.Bytes, 0), need.Files + max(all.Files-has.Files, 0)}
		}
		if err := n.unready(c.ID, c.Volumes...); err != nil {
			return nil, need, err
		}
		if err := v.create(); err != nil {
			return nil, need, err
		}
		copies = append(copies, v)
	}
	return copies, need, nil
}

// reserveName creates the empty volume that will get the data, with the labels and options of the source.
func (n *Node) reserveName(ctx context.Context, name string, spec storage.VolumeSpec) error {
	if err := checkMovable(spec, name); err != nil {
		return err
	}
	v, err := n.ensure(ctx, name, spec)
	return cmp.Or(err, checkMovable(v.VolumeSpec, name))
}

func (n *Node) receiveVolume(ctx context.Context, c call, v Volume, progress func(mirror.Stats)) (mirror.Stats, error) {
	_, reserve, err := space(v.Dir)
	if err != nil {
		return mirror.Stats{}, err
	}
	conn, err := n.connect(ctx, c, v.Name)
	if err != nil {
		return mirror.Stats{}, err
	}
	if c.receivers[v.Name] == nil {
		c.receivers = with(c.receivers, v.Name, mirror.NewReceiver(v.Dir, v.Shift()))
	}
	stats, err := c.receivers[v.Name].Receive(ctx, link{conn}, mirror.Pass{Last: c.Pass.Last, Reserve: reserve.Bytes, Progress: progress})
	return stats, copyError(v.Name, err)
}

// connect returns a connection on which the source sends a volume.
func (n *Node) connect(ctx context.Context, c call, name string) (io.ReadWriteCloser, error) {
	query := url.Values{"operation": {c.ID}, "volume": {name}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.From+PeerPath+"?"+query.Encode(), nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {upgrade}}
	resp, err := n.cfg.Peers.RoundTrip(req)
	if err != nil {
		return nil, unavailable("%v", err)
	}
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok {
		return conn, nil
	}
	resp.Body.Close()
	return nil, unavailable("the source did not send volume %s (status %d)", name, resp.StatusCode)
}

func ignoreNotFound(err error) error {
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
}
