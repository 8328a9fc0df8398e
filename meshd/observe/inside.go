package observe

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/time/rate"
)

// ClusterHost is the host of a metrics address at which only machines of the cluster and their containers are answered. It stands for all
// addresses of this machine, so that all nodes can have the same flag.
const ClusterHost = "cluster"

func (o *Observer) listen(ctx context.Context, addr string) (net.Listener, error) {
	port, cluster := strings.CutPrefix(addr, ClusterHost+":")
	if cluster {
		addr = ":" + port
	}
	var config net.ListenConfig
	l, err := config.Listen(ctx, "tcp", addr)
	if err != nil || !cluster {
		return l, err
	}
	return &insideListener{Listener: l, inside: o.Dataplane.Inside, log: o.log, warn: rate.Sometimes{Interval: time.Minute}}, nil
}

// insideListener closes connections from outside of the cluster. A container on another node comes from that node's address.
type insideListener struct {
	net.Listener
	inside func(netip.Addr) bool
	log    *slog.Logger
	warn   rate.Sometimes
}

// Accept implements net.Listener.
func (l *insideListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from, err := netip.ParseAddrPort(c.RemoteAddr().String())
		if err == nil && l.inside(from.Addr().Unmap().WithZone("")) {
			return c, nil
		}
		l.warn.Do(func() { l.log.Warn("metrics request from outside of the cluster refused", "address", c.RemoteAddr()) })
		c.Close()
	}
}
