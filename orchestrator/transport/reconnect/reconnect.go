// Package reconnect lets a manager announce its new address after it has moved or was restored from a backup. Workers
// that know only former manager addresses can then reconnect.
//
// The manager connects to the control port of a worker that has no manager. Each side verifies the other's
// certificate. The manager sends its address, and the node then connects to it as it would to any manager.
//
//	manager                                      node without a manager
//	  TLS with its certificate  -------------->  a manager of this swarm?
//	  a node of this swarm?     <--------------  TLS with its certificate
//	  address "\n"              -------------->
//	                            <--------------  address "\n" at which it has a session with this manager, if it has one
package reconnect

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
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// callTimeout is the timeout of a call. It is short because many of the called nodes may be gone.
	callTimeout = 2 * time.Second
	// maxAddress is the length of the longest address with a port and a newline.
	maxAddress = 64
)

// Call connects to the node listening on at, and sends it the manager's address own. It returns the address at which the node has a
// session with this manager, or zero if it has none.
func Call(ctx context.Context, k *certs.Keeper, at, own netip.AddrPort) (session netip.AddrPort, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	d := tls.Dialer{Config: k.NodeTLS(rpc.ProtoReconnect)}
	c, err := d.DialContext(ctx, "tcp", at.String())
	if err != nil {
		return session, err
	}
	defer c.Close()
	if _, err := fmt.Fprintln(c, own); err != nil {
		return session, err
	}
	if session, err = readAddress(c); !errors.Is(err, io.EOF) {
		return session, err // in TLS 1.3, a rejected client certificate shows only after the handshake
	}
	return session, nil
}

// Serve accepts calls until l is closed, which is rpc.Server's Reconnects. It calls found with the node ID and address of each manager.
// found returns the result for Call, or "".
func Serve(l net.Listener, found func(nodeID string, at netip.AddrPort) (session string)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		calls.Go(func() {
			defer c.Close()
			if at, err := readAddress(c); err == nil {
				if session := found(rpc.PeerOf(c).NodeID, at); session != "" {
					fmt.Fprintln(c, session)
				}
			}
		})
	}
}

func readAddress(c net.Conn) (netip.AddrPort, error) {
	c.SetDeadline(time.Now().Add(callTimeout))
	line, err := bufio.NewReader(io.LimitReader(c, maxAddress)).ReadString('\n')
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.ParseAddrPort(line[:len(line)-1])
}
