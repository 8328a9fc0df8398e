package announce

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// mac is an Ethernet address. As a destination, the zero value means all machines.
type mac [6]byte

// String returns the usual form.
func (m mac) String() string { return net.HardwareAddr(m[:]).String() }

// Sizes of headers, and types of messages and options (RFC 826, 792, 4443, 4861, 3971).
const (
	etherSize, arpSize, ip4Size, ip6Size, icmpSize, discoverySize = 14, 28, 20, 40, 8, 24

	arpRequest, arpReply                    = 1, 2
	echo4, echoReply4, echo6, echoReply6    = 8, 0, 128, 129
	solicitation, advertisement             = 135, 136
	optionSource, optionTarget, optionNonce = 1, 2, 14
	flagOverride                            = 0x20
	// onLink is the hop limit that proves that no router has forwarded a packet.
	onLink = 255
)

const (
	// arpHeader says that an ARP message is for Ethernet and IPv4.
	arpHeader = "\x00\x01\x08\x00\x06\x04"
	// challengeMark is in a field of a question that other machines ignore.
	challengeMark = "\x02meshd"
	// pingMark starts the data of our pings. A purpose and a token follow.
	pingMark = "mesh"
)

// purpose says why a ping was sent.
type purpose byte

const (
	forWitness purpose = iota + 1
	forRelay
	forEchoOwn
	forEchoFloating
)

// token names a floating address in pings. It derives from the ID, so that machines beyond the link cannot forge them.
type token [16]byte

func tokenOf(id string) token {
	sum := sha256.Sum256([]byte(id))
	return token(sum[:])
}

// station is a sender or a receiver.
type station struct {
	mac  mac
	addr netip.Addr
}

// question returns a frame that asks who has to.addr.
func question(from, to station, challenge bool) []byte {
	if to.addr.Is4() {
		target := station{addr: to.addr}
		if challenge {
			target.mac = mac([]byte(challengeMark))
		}
		return ethernet(from.mac, to.mac, unix.ETH_P_ARP, arp(arpRequest, from, target))
	}
	body := slices.Concat([]byte{solicitation, 7: 0}, to.addr.AsSlice(), []byte{optionSource, 1}, from.mac[:])
	if challenge {
		body = append(append(body, optionNonce, 1), challengeMark...)
	}
	if to.mac == (mac{}) {
		a := to.addr.As16()
		to = group(netip.AddrFrom16([16]byte{0xff, 2, 11: 1, 0xff, a[13], a[14], a[15]}))
	}
	return icmp(from, to, body)
}

// announcements returns the frames that tell all machines where an address is. Some devices obey only ARP requests, others only replies.
func announcements(from, holder station) [][]byte {
	if holder.addr.Is4() {
		return [][]byte{
			ethernet(from.mac, mac{}, unix.ETH_P_ARP, arp(arpRequest, holder, station{addr: holder.addr})),
			ethernet(from.mac, mac{}, unix.ETH_P_ARP, arp(arpReply, holder, holder)),
		}
	}
	body := slices.Concat([]byte{advertisement, 4: flagOverride, 7: 0}, holder.addr.AsSlice(), []byte{optionTarget, 1}, holder.mac[:])
	return [][]byte{icmp(from, group(netip.IPv6LinkLocalAllNodes()), body)}
}

// ping returns an echo request or reply that concerns a floating address.
func ping(from, to station, about token, why purpose, reply bool) []byte {
	kind, replyKind := echoTypes(to.addr)
	if reply {
		kind = replyKind
	}
	return icmp(from, to, slices.Concat([]byte{kind, 4: 'm', byte(why), 7: 0}, []byte(pingMark), []byte{byte(why), 0}, about[:]))
}

func echoTypes(a netip.Addr) (request, reply byte) {
	if a.Is4() {
		return echo4, echoReply4
	}
	return echo6, echoReply6
}

func group(a netip.Addr) station {
	b := a.As16()
	return station{mac{0x33, 0x33, b[12], b[13], b[14], b[15]}, a}
}

func ethernet(from, to mac, protocol uint16, payload []byte) []byte {
	if to == (mac{}) {
		to = mac{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	}
	return slices.Concat(to[:], from[:], binary.BigEndian.AppendUint16(nil, protocol), payload)
}

func arp(operation byte, sender, target station) []byte {
	return slices.Concat([]byte(arpHeader), []byte{0, operation}, sender.mac[:], sender.addr.AsSlice(), target.mac[:], target.addr.AsSlice())
}

// icmp returns a frame with a short ICMP message, whose checksum it fills in.
func icmp(from, to station, body []byte) []byte {
	addrs, size := slices.Concat(from.addr.AsSlice(), to.addr.AsSlice()), byte(len(body))
	if to.addr.Is6() {
		putChecksum(body[2:], slices.Concat(addrs, []byte{0, size, 0, unix.IPPROTO_ICMPV6}, body))
		return ethernet(from.mac, to.mac, unix.ETH_P_IPV6, slices.Concat([]byte{0x60, 5: size, unix.IPPROTO_ICMPV6, onLink}, addrs, body))
	}
	header := append([]byte{0x45, 3: ip4Size + size, 8: 64, unix.IPPROTO_ICMP, 0, 0}, addrs...)
	putChecksum(header[10:], header)
	putChecksum(body[2:], body)
	return ethernet(from.mac, to.mac, unix.ETH_P_IP, append(header, body...))
}

// putChecksum writes the checksum of data, which has an even length (RFC 1071).
func putChecksum(to, data []byte) {
	var sum uint32
	for word := range slices.Chunk(data, 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(to, ^uint16(sum))
}

// kind is what a received frame says.
type kind int

const (
	irrelevant kind = iota
	answered
	challenged
	pinged
	ponged
)

// message is a received frame.
type message struct {
	kind  kind
	about netip.Addr
	// from has the MAC address at which an answer places the address. Only pings set its IP address.
	from station
	// Pings have these fields instead of about.
	token token
	why   purpose
}

// parse returns the zero message for a frame that is irrelevant or invalid.
func parse(frame []byte) message {
	if len(frame) < etherSize+arpSize {
		return message{}
	}
	from, p := mac(frame[6:]), frame[etherSize:]
	switch binary.BigEndian.Uint16(frame[12:]) {
	case unix.ETH_P_ARP:
		return parseARP(p)
	case unix.ETH_P_IP:
		if p[0] == 0x45 && p[9] == unix.IPPROTO_ICMP {
			return parsePing(station{from, netip.AddrFrom4([4]byte(p[12:]))}, p[ip4Size:])
		}
	case unix.ETH_P_IPV6:
		if len(p) < ip6Size+discoverySize || p[6] != unix.IPPROTO_ICMPV6 {
			break
		}
		if body := p[ip6Size:]; p[7] == onLink && (body[0] == solicitation || body[0] == advertisement) {
			return parseDiscovery(from, body)
		}
		return parsePing(station{from, netip.AddrFrom16([16]byte(p[8:]))}, p[ip6Size:])
	}
	return message{}
}

func parseARP(p []byte) message {
	from := station{mac: mac(p[8:])}
	switch {
	case !bytes.HasPrefix(p, []byte(arpHeader)):
		return message{}
	case p[7] == arpRequest && string(p[18:24]) == challengeMark:
		return message{kind: challenged, about: netip.AddrFrom4([4]byte(p[24:])), from: from}
	}
	return message{kind: answered, about: netip.AddrFrom4([4]byte(p[14:])), from: from}
}

func parseDiscovery(from mac, body []byte) message {
	m := message{kind: answered, about: netip.AddrFrom16([16]byte(body[icmpSize:])), from: station{mac: from}}
	if body[0] == solicitation {
		if string(option(body[discoverySize:], optionNonce)) != challengeMark {
			return message{}
		}
		m.kind = challenged
	} else if at := option(body[discoverySize:], optionTarget); at != nil {
		m.from.mac = mac(at)
	}
	return m
}

// option returns the first six bytes of an option of neighbour discovery, or nil.
func option(options []byte, number byte) []byte {
	const unit = 8
	for len(options) >= unit && options[1] > 0 {
		if options[0] == number {
			return options[2:unit]
		}
		options = options[min(int(options[1])*unit, len(options)):]
	}
	return nil
}

func parsePing(from station, body []byte) message {
	request, reply := echoTypes(from.addr)
	data, ours := bytes.CutPrefix(body[icmpSize:], []byte(pingMark))
	if !ours || len(data) < 2+len(token{}) || body[0] != request && body[0] != reply {
		return message{}
	}
	m := message{kind: ponged, from: from, why: purpose(data[0]), token: token(data[2:])}
	if body[0] == request {
		m.kind = pinged
	}
	return m
}
