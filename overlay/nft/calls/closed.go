package calls

import (
	"net/netip"
	"os"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// SetClosed names the destinations at which no task listens. Connections to them are not redirected, so they are refused and counted
// like any others. If a task has just begun to listen, its acceptance is reset, because a connection past the proxy would stay unbalanced.
// The client repeats its SYN after a second, and is then redirected.
func SetClosed(ns *os.File, ports []netip.AddrPort) error {
	return table.Change("close ports for calls", func(c *nftables.Conn) error {
		t := &nftables.Table{Name: tableName, Family: table.INet}
		if len(ports) == 0 && closed.isEmpty(c, t, false) && closed.isEmpty(c, t, true) {
			return nil // a transaction takes some milliseconds
		}
		c.AddTable(t)
		if err := closed.fill(c, t, false, ports); err != nil {
			return err
		}
		return closed.fill(c, t, true, ports)
	}, nftables.WithNetNSFd(int(ns.Fd())))
}

// isAcceptance matches a SYN-ACK.
func isAcceptance() []expr.Any {
	const flags = 13 // offset in the TCP header
	const syn, rst, ack = 0x02, 0x04, 0x10
	return append(rule.Protocol(unix.IPPROTO_TCP), rule.Transport(flags, 1),
		&expr.Bitwise{SourceRegister: rule.Register, DestRegister: rule.Register, Len: 1, Mask: []byte{syn | rst | ack}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: rule.Register, Data: []byte{syn | ack}})
}

// reset answers with a reset, which also ends the connection for conntrack.
func reset() []expr.Any { return []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}} }
