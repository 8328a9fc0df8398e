package dns

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"golang.org/x/sync/errgroup"
)

// Listen opens sockets for Server.Serve. They share their address with those of Server.Run, and with those of other processes.
func Listen(ctx context.Context, addr netip.AddrPort) (*net.UDPConn, *net.TCPListener, error) {
	udp, err := listenUDP(ctx, addr)
	if err != nil {
		return nil, nil, err
	}
	tcp, err := listenTCP(ctx, addr)
	if err != nil {
		return nil, nil, errors.Join(err, udp.Close())
	}
	return udp, tcp.(*net.TCPListener), nil
}

// Serve answers on given sockets until ctx ends or one fails, and closes them. If another process has copies of them, queries wait there
// for it. Serve needs no Run, but must return before a Run does.
func (s *Server) Serve(ctx context.Context, udp *net.UDPConn, tcp net.Listener) error {
	g, listening := errgroup.WithContext(ctx)
	defer closeOnDone(listening, udp)()
	defer closeOnDone(listening, tcp)()
	g.Go(func() error { return s.answerUDP(ctx, udp) })
	g.Go(func() error {
		addr, _ := netip.ParseAddrPort(tcp.Addr().String()) // for the log
		s.serveWithRetry(listening, addr, func() error { return s.answerTCP(ctx, listening, tcp) })
		return nil
	})
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}
