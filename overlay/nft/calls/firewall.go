package calls

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
)

// A container's own firewall, such as the kill switch of a VPN, would drop packets for 127.0.0.1 that seem to leave by eth0. So it is
// shown the destination that the client has called. The checksums stay as they are, since the change is undone behind the firewall.

const (
	beforeFirewall, afterFirewall = -50, 300
	// shownTag is the priority of a packet between those two hooks. Firewalls use the mark themselves.
	shownTag = rule.MarkPrefix
)

// showDestination gives packets that were redirected to an address their original destination.
func showDestination(to netip.AddrPort) []expr.Any {
	v6 := to.Addr().Is6()
	return slices.Concat(rule.PortOf(unix.IPPROTO_TCP, rule.DestinationPort, to.Port()), rule.Translated(),
		rule.Inside(netip.PrefixFrom(to.Addr(), to.Addr().BitLen()), rule.Destination), []expr.Any{
			&expr.Ct{Key: expr.CtKeyDST, Register: rule.Register}, write(rule.Destination.Load(v6)),
			&expr.Ct{Key: expr.CtKeyPROTODST, Register: rule.Register}, write(rule.Transport(rule.DestinationPort, 2)),
			&expr.Immediate{Register: rule.Register, Data: binary.NativeEndian.AppendUint32(nil, shownTag)},
			&expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: true, Register: rule.Register},
		})
}

// restoreDestination undoes showDestination.
func restoreDestination(to netip.AddrPort) []expr.Any {
	v6 := to.Addr().Is6()
	return slices.Concat(rule.HasPriority(shownTag), rule.IsFamily(v6), rule.Protocol(unix.IPPROTO_TCP), []expr.Any{
		&expr.Immediate{Register: rule.Register, Data: to.Addr().AsSlice()}, write(rule.Destination.Load(v6)),
		&expr.Immediate{Register: rule.Register, Data: portBytes(to)}, write(rule.Transport(rule.DestinationPort, 2)),
	})
}

// write stores the register in a field.
func write(field *expr.Payload) *expr.Payload {
	field.OperationType, field.DestRegister, field.SourceRegister = expr.PayloadWrite, 0, rule.Register
	return field
}
