// Package recall lets the manager of a restored swarm reconnect nodes that know only the addresses of the former managers.
//
// This package is internal to meshd. Other modules should not import it.
//
// A node that has no manager listens on the control port, and the manager connects to it. Each side verifies the other's
// certificate. The manager sends its address, and the node then connects to it as it would to any manager.
//
//	manager                                      node without a manager
//	  TLS with its certificate  -------------->  a manager of this swarm?
//	  a node of this swarm?     <--------------  TLS with its certificate
//	  address "\n"              -------------->
//	                            <--------------  closes the connection
package recall

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/rpc"
)

const (
	// protocol is the ALPN protocol name.
	protocol = "mesh-recall/1"
	// callTimeout is the timeout of a call. It is short because most of the called nodes are not listening.
	callTimeout = 2 * time.Second
	// maxAddress is the length of the longest address with a port and a newline.
	maxAddress = 64
	// maxCalls and maxCallsPerSource limit concurrent incoming calls, in total and per source address. Unauthenticated clients can
	// connect, and must not be able to lock out a manager.
	maxCalls, maxCallsPerSource = 256, 8
)

// Call connects to the node listening on at, and sends it the manager's address own.
func Call(ctx context.Context, k *certs.Keeper, at, own netip.AddrPort) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	d := tls.Dialer{Config: k.NodeTLS(protocol)}
	c, err := d.DialContext(ctx, "tcp", at.String())
	if err != nil {
		return err
	}
	defer c.Close()
	deadline, _ := ctx.Deadline()
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(c, own); err != nil {
		return err
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		return err // in TLS 1.3, a rejected client certificate shows only after the handshake
	}
	return nil
}

// Listen accepts calls on addr until ctx ends. It calls found with the node ID and address of each manager that calls.
func Listen(ctx context.Context, k *certs.Keeper, addr string, found func(nodeID string, at netip.AddrPort)) error {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	l = rpc.LimitSources(l, maxCallsPerSource)
	defer context.AfterFunc(ctx, func() { l.Close() })()
	var calls sync.WaitGroup
	defer calls.Wait()
	slots := make(chan struct{}, maxCalls)
	for {
		c, err := l.Accept()
		if err != nil && ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return errors.Join(err, l.Close())
		}
		select {
		case slots <- struct{}{}:
		default:
			c.Close()
			continue
		}
		calls.Go(func() {
			defer func() { <-slots }()
			defer c.Close()
			if id, at, err := authenticate(c, k); err == nil {
				found(id, at)
			}
		})
	}
}

// authenticate checks that the caller is a manager, and returns its node ID and address.
func authenticate(raw net.Conn, k *certs.Keeper) (id string, at netip.AddrPort, err error) {
	if err := raw.SetDeadline(time.Now().Add(callTimeout)); err != nil {
		return "", at, err
	}
	c := tls.Server(raw, k.ServerTLS(protocol))
	defer c.Close()
	if err := c.Handshake(); err != nil {
		return "", at, err
	}
	caller := c.ConnectionState().PeerCertificates
	if len(caller) == 0 {
		return "", at, certs.ErrRole
	}
	peer, err := k.Admit(caller[0])
	if err != nil {
		return "", at, err
	}
	if peer.Role != certs.RoleManager {
		return "", at, certs.ErrRole
	}
	line, err := bufio.NewReader(io.LimitReader(c, maxAddress)).ReadString('\n')
	if err != nil {
		return "", at, err
	}
	at, err = netip.ParseAddrPort(line[:len(line)-1])
	return peer.NodeID, at, err
}
