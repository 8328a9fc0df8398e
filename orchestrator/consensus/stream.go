package consensus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// streamLayer connects raft to its peers. It implements raft.StreamLayer.
type streamLayer struct {
	net.Listener
	redirects
	addr   string
	client *rpc.Client
	// opened is closed when raft is set. Connections to peers wait for it.
	opened chan struct{}
	raft   *raft.Raft

	mu     sync.Mutex
	conns  map[*peerConn]bool
	closed bool
}

// peerConn is a connection to a peer. Raft uses the same timeout of a few seconds for every
// request, although one may contain up to 64 entries of store.MaxBatch bytes. So the deadline is
// extended each time a part of the data has been transferred.
type peerConn struct {
	net.Conn
	layer   *streamLayer
	timeout atomic.Int64 // a time.Duration, or zero if there is no deadline
}

// writeChunk is the number of bytes that are written under one deadline.
const writeChunk = 64 << 10

// SetDeadline implements net.Conn.
func (d *peerConn) SetDeadline(t time.Time) error {
	if t.IsZero() {
		d.timeout.Store(0)
	} else {
		d.timeout.Store(max(1, int64(time.Until(t))))
	}
	return d.Conn.SetDeadline(t)
}

func (d *peerConn) extendDeadline(set func(time.Time) error) error {
	if p := d.timeout.Load(); p != 0 {
		return set(time.Now().Add(time.Duration(p)))
	}
	return nil
}

// Read implements net.Conn.
func (d *peerConn) Read(b []byte) (int, error) {
	if err := d.extendDeadline(d.Conn.SetReadDeadline); err != nil {
		return 0, err
	}
	return d.Conn.Read(b)
}

// Write implements net.Conn.
func (d *peerConn) Write(b []byte) (done int, err error) {
	for part := range slices.Chunk(b, writeChunk) {
		if err := d.extendDeadline(d.Conn.SetWriteDeadline); err != nil {
			return done, err
		}
		n, err := d.Conn.Write(part)
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// Close implements net.Conn.
func (d *peerConn) Close() error {
	d.layer.mu.Lock()
	delete(d.layer.conns, d)
	d.layer.mu.Unlock()
	return d.Conn.Close()
}

// closeConns closes all connections to peers and rejects new ones. Otherwise raft's shutdown
// would wait for answers even if the network is down.
func (s *streamLayer) closeConns() {
	s.mu.Lock()
	s.closed = true
	open := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, d := range open {
		d.Close()
	}
}

// Addr returns the address that raft tells its peers.
func (s *streamLayer) Addr() net.Addr { return advertisedAddr(s.addr) }

// Dial implements raft.StreamLayer.
func (s *streamLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, dialTimeout))
	defer cancel()
	select {
	case <-s.opened:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	c, peer, err := s.client.DialRaft(ctx, string(addr))
	if err != nil {
		return nil, err
	}
	if err := s.checkPeer(addr, peer.NodeID); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	d := &peerConn{Conn: c, layer: s}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.Join(raft.ErrTransportShutdown, c.Close())
	}
	s.conns[d] = true
	return d, nil
}

// open lets connections to peers begin.
func (s *streamLayer) open(r *raft.Raft) {
	s.raft = r
	close(s.opened)
}

// checkPeer returns an error if a member's address belongs to another node. A former manager keeps its
// certificate for weeks. If it takes over the address of a member, it must not get the log.
func (s *streamLayer) checkPeer(addr raft.ServerAddress, id string) error {
	f := s.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	for _, m := range f.Configuration().Servers {
		if s.resolve(string(m.ID), string(m.Address)) == string(addr) && m.ID != raft.ServerID(id) {
			return fmt.Errorf("%s is the address of node %s, not of %s", addr, id, m.ID)
		}
	}
	return nil
}

type advertisedAddr string

func (advertisedAddr) Network() string  { return "tcp" }
func (a advertisedAddr) String() string { return string(a) }
