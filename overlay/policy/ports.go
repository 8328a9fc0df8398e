package policy

import (
	"cmp"
	"slices"
)

// Port returns the range that has one port.
func Port(protocol Protocol, port uint16) Ports { return Ports{protocol, port, port} }

// HasPort reports whether one of the ranges has a port.
func HasPort(ranges []Ports, protocol Protocol, port uint16) bool {
	return slices.ContainsFunc(ranges, func(p Ports) bool { return p.Contains(protocol, port) })
}

// JoinPorts sorts ranges in place, and returns them with those joined that overlap or touch.
func JoinPorts(ports []Ports) (out []Ports) {
	slices.SortFunc(ports, func(a, b Ports) int {
		return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.First, b.First))
	})
	for _, p := range ports {
		if i := len(out) - 1; i >= 0 && out[i].Protocol == p.Protocol && int(p.First) <= int(out[i].Last)+1 {
			out[i].Last = max(out[i].Last, p.Last)
		} else {
			out = append(out, p)
		}
	}
	return out
}

// Published returns a range of TCP or UDP ports as Docker writes it, such as 8000-8009/tcp.
func (p Ports) Published() string {
	if p.Protocol == TCP {
		return p.String() + "/tcp"
	}
	return p.String()
}
