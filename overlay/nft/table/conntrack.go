package table

import (
	"errors"
	"fmt"

	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"
)

// States of TCP in linux/netfilter/nf_conntrack_tcp.h.
const TCPEstablished, TCPTimeWait, TCPClose = 3, 7, 8

// TCPLiberal is IP_CT_TCP_FLAG_BE_LIBERAL and its mask, for a connection whose window scale is unknown.
const TCPLiberal = 0x0808

// WithConntrack calls do with a socket for connection tracking. what names the task in errors.
func WithConntrack(what string, do func(*conntrack.Conn) error) error {
	c, err := conntrack.Dial(nil)
	if err == nil {
		defer c.Close()
		err = do(c)
	}
	if err != nil {
		return fmt.Errorf("conntrack: %s: %w", what, err)
	}
	return nil
}

// DeleteFlow deletes a tracked connection. A missing one is no error.
func DeleteFlow(c *conntrack.Conn, flow *conntrack.Flow) error {
	if flow.TupleOrig.Proto.Protocol == 0 {
		return nil // the library cannot name it, and no IP socket receives it
	}
	err := c.Delete(conntrack.Flow{TupleOrig: flow.TupleOrig, TupleReply: flow.TupleReply, Zone: flow.Zone})
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// CreateFlow adds a tracked connection. An existing one is no error.
func CreateFlow(c *conntrack.Conn, flow conntrack.Flow) error {
	if err := c.Create(flow); !errors.Is(err, unix.EEXIST) {
		return err
	}
	return nil
}
