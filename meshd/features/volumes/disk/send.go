package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// PeerPath is where the target of a move connects to its source, once for each volume and pass.
const PeerPath = "/mesh/volume-copy"

// upgrade names the protocol of these connections.
const upgrade = "mesh-mirror/1"

// transfer is the state between the passes of a move. Losing it costs only time.
type transfer struct {
	senders   map[string]*mirror.Sender
	receivers map[string]*mirror.Receiver
	unprotect func()
}

func (t *transfer) reset() {
	if t.unprotect != nil {
		t.unprotect()
	}
	*t = transfer{}
}

// grant lets one node read the volumes of an operation while the order to send them runs.
type grant struct {
	node  string
	conns map[string]chan net.Conn
	ended <-chan struct{}
}

// inventory describes the volumes before a pass.
func (n *Node) inventory(ctx context.Context, c call) (_ map[string]source, err error) {
	if n.journal.record(c.ID).Phase == ended {
		return nil, errEnded
	}
	out := map[string]source{}
	for _, name := range c.Volumes {
		if out[name], err = n.describe(ctx, c, name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// protect keeps the volumes of an operation from being pruned until it ends. That needs room on the disk, and volumes must be able to leave a
// full one, so a failure is no error.
func (n *Node) protect(ctx context.Context, c call) {
	if c.unprotect != nil {
		return
	}
	release, err := n.cfg.Protect(ctx, c.Volumes)
	if err != nil {
		n.cfg.Logger.Warn("cannot protect volumes from pruning", "volumes", c.Volumes, "error", err)
		return
	}
	key, unprotect := strings.Join(c.Volumes, " "), sync.OnceFunc(release)
	c.unprotect = func() {
		n.protected.CompareAndDelete(key, &unprotect)
		unprotect()
	}
	if earlier, exists := n.protected.Swap(key, &unprotect); exists { // of an operation that the managers may have forgotten
		(*earlier.(*func()))()
	}
}

// describe measures a volume that is to move. In the last pass, no container may run with it.
func (n *Node) describe(ctx context.Context, c call, name string) (s source, err error) {
	v, err := n.OpenMarked(ctx, name, c.Marks[name])
	if err == nil {
		err = checkMovable(v.VolumeSpec, name)
	}
	if err == nil { // a container that the leader cannot stop fails the move before the tasks are stopped in vain
		err = n.checkStopped(ctx, v, func(u storage.VolumeUser) bool { return c.Pass.Last || u.TaskID == "" || u.Bound })
	}
	if err != nil {
		return s, err
	}
	s.Spec = v.VolumeSpec
	s.Size, s.Stamp, err = measure(ctx, v.Dir, c.report)
	return s, err
}

// checkMovable returns an error for volumes that name a path. It may hold something else on another node, and a worker must not choose it.
func checkMovable(s storage.VolumeSpec, name string) error {
	if s.Labels[label.Directory] == "/" {
		return rpc.Errorf(errdefs.ErrNotImplemented, "volume %s stands for paths of its node, which cannot move: copy them yourself, and add a constraint for the new node", name)
	}
	if s.Mounted() {
		return rpc.Errorf(errdefs.ErrNotImplemented, "volume %s is bound to %.200q on its node and cannot move; use \"meshctl volume export\" and \"import\"", name, s.Options["device"])
	}
	return nil
}

// send serves one pass to the target. Its first progress says that the target may connect.
func (n *Node) send(ctx context.Context, c call) (none struct{}, err error) {
	if n.journal.record(c.ID).Phase == ended {
		return none, errEnded
	}
	g := &grant{node: c.To, conns: map[string]chan net.Conn{}, ended: ctx.Done()}
	for _, name := range c.Volumes {
		g.conns[name] = make(chan net.Conn)
	}
	n.grants.Store(c.ID, g)
	defer n.grants.Delete(c.ID)
	var protecting sync.WaitGroup
	defer protecting.Wait()
	protecting.Go(func() { n.protect(ctx, c) })
	c.report(Progress{Step: "sending"})
	for _, name := range c.Volumes {
		select {
		case conn := <-g.conns[name]:
			if err := n.sendVolume(ctx, c, name, conn); err != nil {
				return none, err
			}
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
	if c.Pass.Last {
		err = n.confirm(ctx, c)
	}
	return none, err
}

func (n *Node) sendVolume(ctx context.Context, c call, name string, conn net.Conn) error {
	defer conn.Close()
	v, err := n.Open(ctx, name)
	if err != nil {
		return err
	}
	if c.senders[v.Dir] == nil {
		c.senders = with(c.senders, v.Dir, mirror.NewSender(v.Dir, v.Shift()))
	}
	_, err = c.senders[v.Dir].Send(ctx, link{conn}, mirror.Pass{Rate: c.Pass.Rate, Last: c.Pass.Last})
	return copyError(name, err)
}

// confirm records the last pass. It returns a conflict if the volumes have changed since the survey, even by a container that is gone again.
func (n *Node) confirm(ctx context.Context, c call) error {
	stamps := map[string]string{}
	for _, name := range c.Volumes {
		now, err := n.describe(ctx, c, name)
		if err != nil {
			return err
		}
		if now.Stamp != c.Sources[name].Stamp {
			return copyError(name, mirror.ErrChanged)
		}
		stamps[name] = now.Stamp
	}
	if err := n.journal.save(c.ID, func(r *record) { r.Sent = stamps }); err != nil {
		n.cfg.Logger.Warn("cannot record the last pass, the old copy will not expire", "volumes", c.Volumes, "error", err)
	}
	return nil
}

// ServePeer serves PeerPath for other nodes.
func (n *Node) ServePeer(w http.ResponseWriter, r *http.Request) {
	found, _ := n.grants.Load(r.URL.Query().Get("operation"))
	g, _ := found.(*grant)
	name := r.URL.Query().Get("volume")
	if g == nil || g.node != bulk.Caller(r) || g.conns[name] == nil {
		http.Error(w, "no manager has ordered this copy", http.StatusForbidden)
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", upgrade) // the pass detects errors
	select {
	case g.conns[name] <- conn:
	case <-g.ended:
		conn.Close()
	}
}

// Shift returns the IDs of the containers' root.
func (v Volume) Shift() mirror.Shift { return mirror.Shift{UID: uint32(v.UID), GID: uint32(v.GID)} }

// link marks the errors of a connection as temporary, unlike those of the disk.
type link struct{ io.ReadWriteCloser }

func (l link) Read(p []byte) (int, error)  { return linkError(l.ReadWriteCloser.Read(p)) }
func (l link) Write(p []byte) (int, error) { return linkError(l.ReadWriteCloser.Write(p)) }

func linkError(n int, err error) (int, error) {
	if err != nil {
		err = unavailable("lost the connection between the nodes: %v", err)
	}
	return n, err
}

// copyError gives an error of a pass its class.
func copyError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, mirror.ErrChanged):
		return rpc.Errorf(errdefs.ErrConflict, "volume %s was changed while its tasks were stopped; stop whatever else writes to it", name)
	case errors.Is(err, mirror.ErrNoSpace):
		return rpc.Errorf(errdefs.ErrResourceExhausted, "copy volume %s: %v", name, err)
	}
	return fmt.Errorf("copy volume %s: %w", name, err)
}
