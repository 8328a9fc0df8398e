package dataplane

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/features/floating/handover"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

// handoverCall is a command for a daemon's Carrier, with all that the node knows.
type handoverCall struct {
	// Self and the other IDs are the addresses of the nodes.
	Self    string
	Nodes   []protocol.Node
	Ingress protocol.Network
	Place   handover.Place
	Addr    netip.Addr
	// Do is prepare, take, release, abort, stall or empty. Peer is the other node.
	Do, Peer string
}

// carrier is the daemon's. The first call starts it.
var carrier struct {
	*handover.Carrier
	place atomic.Pointer[handover.Place]
	stall atomic.Bool
}

// plainNodes connects daemons like a bulk.Node, but identifies them by their addresses.
type plainNodes struct {
	http.Transport
	http.ServeMux
}

// ServeHTTP implements http.Handler. After a call to stall, the last step of one transfer comes when the provisional entries of ipvs/nat have expired.
func (n *plainNodes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/carry/follow" && carrier.stall.Swap(false) {
		time.Sleep(6 * time.Second)
	}
	n.ServeMux.ServeHTTP(w, r)
}

// reach calls a closed port of a node.
func reach(ctx context.Context, node string) bool {
	_, err := new(net.Dialer).DialContext(ctx, "tcp", node+":1")
	return errors.Is(err, syscall.ECONNREFUSED)
}

func (q handoverCall) on(b ipvs.Mover) (draining bool, err error) {
	device, err := net.InterfaceByName("eth0")
	if err != nil {
		return false, err
	}
	q.Place.Device = device.Index
	carrier.place.Store(&q.Place)
	if carrier.Carrier == nil {
		listener, err := net.Listen("tcp", q.Self+":80")
		if err != nil {
			return false, err
		}
		nodes := &plainNodes{}
		carrier.Carrier = handover.New(handover.Config{
			Self: q.Self, Nodes: nodes, Balancer: b, File: filepath.Join(os.Getenv(daemonEnv), "moves.json"), Logger: slog.Default(),
			Locate: func(netip.Addr) handover.Place { return *carrier.place.Load() }, Changed: func([]netip.Addr) {}, Reach: reach,
		})
		server := http.Server{Handler: nodes, ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return bulk.WithCaller(ctx, c.RemoteAddr().(*net.TCPAddr).IP.String())
		}}
		go server.Serve(listener)
		carrier.Start(context.Background())
	}
	carrier.SetCluster(q.Nodes, []protocol.Network{q.Ingress})
	switch q.Do {
	case "prepare":
		err = carrier.Prepare(context.Background(), q.Addr, q.Peer)
	case "stall":
		carrier.stall.Store(true)
	case "abort":
		carrier.Abort(q.Addr)
	case "take":
		carrier.Take(q.Addr)
	case "release":
		carrier.Release(q.Addr, q.Peer)
	}
	return carrier.Draining(q.Addr), err
}
