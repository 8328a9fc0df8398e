package policy

import (
	"strconv"
	"strings"

	"github.com/meshd/meshd/internal/phrase"
)

// Format returns rules as the value of a label.
func Format(rules []Rule) string {
	if len(rules) == 0 {
		return None
	}
	return phrase.List(rules)
}

// String returns the rule as it is written in a label.
func (r Rule) String() string {
	switch {
	case r.Ports == Ports{} || r.Peer.Kind == Proxy && r.Ports == RoutePorts():
		return r.Peer.String()
	case r.Peer.Range.Addr().Is6():
		return "[" + r.Peer.String() + "]:" + r.Ports.String()
	}
	return r.Peer.String() + ":" + r.Ports.String()
}

// String returns the peer as it is written in a label. It does not check names.
func (p Peer) String() string {
	switch p.Kind {
	case Service, Stack, Container, Device:
		if short, _ := parsePeer(p.Name); short == p {
			return p.Name
		}
		return string(p.Kind) + "/" + p.Name
	case Name:
		if !strings.Contains(p.Name, ".") {
			return p.Name + "." // without a dot it would be a service
		}
		return p.Name
	case Range:
		if p.Range.IsSingleIP() {
			return p.Range.Addr().String()
		}
		return p.Range.String()
	default:
		return string(p.Kind)
	}
}

// String returns what follows the colon of a rule, or "" for all ports.
func (p Ports) String() string {
	text := strconv.Itoa(int(p.First))
	if p.Last != p.First {
		text += "-" + strconv.Itoa(int(p.Last))
	}
	switch p.Protocol {
	case 0:
		return ""
	case ICMP:
		return p.Protocol.String()
	case TCP:
		return text
	default:
		return text + "/" + p.Protocol.String()
	}
}

// String returns the name of the protocol, or its number if rules cannot name it.
func (p Protocol) String() string {
	switch p {
	case ICMP:
		return "icmp"
	case TCP:
		return "tcp"
	case UDP:
		return "udp"
	}
	return strconv.Itoa(int(p))
}
