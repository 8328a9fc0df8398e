package dns

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	mdns "github.com/miekg/dns"
)

// Answer is the result of Lookup.
type Answer struct {
	// Client reports whether the resolver knows the client. Others are refused.
	Client bool
	// Known reports whether a zone or the client itself has the name. Queries for other names go
	// to Upstreams.
	Known     bool
	Addrs     []netip.Addr
	Upstreams []netip.AddrPort
	// Isolated reports whether the client may not use upstreams.
	Isolated bool
}

// Lookup returns what a client gets for a name from the tables. It queries no upstream.
func (s *Server) Lookup(from netip.Addr, name string) Answer {
	c := s.tables.Load().clients[from.Unmap()]
	if c == nil {
		return Answer{}
	}
	out := Answer{Client: true, Upstreams: c.upstreams, Isolated: c.isolated}
	if r := c.find([]byte(lowerString(strings.TrimSuffix(name, ".")))); r != nil {
		out.Known, out.Addrs = true, r.addrs()
	}
	return out
}

// addrs returns the addresses in the records.
func (r *records) addrs() []netip.Addr {
	var out []netip.Addr
	for _, family := range []struct {
		rrs  []byte
		size int
	}{{r.v4, sizeA}, {r.v6, sizeAAAA}} {
		for rr := range slices.Chunk(family.rrs, family.size) {
			if a, ok := netip.AddrFromSlice(rr[12:]); ok {
				out = append(out, a)
			}
		}
	}
	return out
}

// Difference is one difference between the current and the desired state.
type Difference struct {
	What, Want, Have string
}

// Differences compares the current tables with a desired state.
func (s *Server) Differences(state State) []Difference {
	want, have := compile(state, s.cfg.TTL), s.tables.Load()
	var out []Difference
	if w, h := fmt.Sprint(want.listen), fmt.Sprint(have.listen); w != h {
		out = append(out, Difference{"listen addresses", w, h})
	}
	if w, h := fmt.Sprint(want.privateRanges), fmt.Sprint(have.privateRanges); w != h {
		out = append(out, Difference{"private address ranges", w, h})
	}
	for addr, c := range want.clients {
		if have.clients[addr] == nil {
			out = append(out, Difference{fmt.Sprintf("client %s", addr), "known", "refused"})
			continue
		}
		out = append(out, clientDifferences(addr, c, have.clients[addr])...)
	}
	for addr := range have.clients {
		if want.clients[addr] == nil {
			out = append(out, Difference{fmt.Sprintf("client %s", addr), "refused", "known"})
		}
	}
	slices.SortFunc(out, func(a, b Difference) int { return strings.Compare(a.What, b.What) })
	return slices.Compact(out)
}

func clientDifferences(addr netip.Addr, want, have *client) []Difference {
	out := nameDifferences(fmt.Sprintf("name %%s of client %s", addr), want.names, have.names)
	if w, h := fmt.Sprint(want.upstreams), fmt.Sprint(have.upstreams); w != h {
		out = append(out, Difference{fmt.Sprintf("upstreams of client %s", addr), w, h})
	}
	if w, h := fmt.Sprint(want.isolated), fmt.Sprint(have.isolated); w != h {
		out = append(out, Difference{fmt.Sprintf("isolation of client %s", addr), w, h})
	}
	for _, zones := range [][2][]*zone{{want.zones, have.zones}, {want.ownZones, have.ownZones}} {
		if w, h := len(zones[0]), len(zones[1]); w != h {
			out = append(out, Difference{fmt.Sprintf("networks of client %s", addr), fmt.Sprint(w), fmt.Sprint(h)})
			continue
		}
		for i, z := range zones[0] {
			out = append(out, nameDifferences("name %s on network "+strings.TrimPrefix(string(z.suffix), "."), z.names, zones[1][i].names)...)
		}
	}
	return out
}

func nameDifferences(format string, want, have map[string]*records) []Difference {
	var out []Difference
	for name, w := range want {
		h := have[name]
		if h == nil {
			out = append(out, Difference{fmt.Sprintf(format, name), fmt.Sprint(w.addrs()), "unknown"})
		} else if !bytes.Equal(w.v4, h.v4) || !bytes.Equal(w.v6, h.v6) {
			out = append(out, Difference{fmt.Sprintf(format, name), fmt.Sprint(w.addrs()), fmt.Sprint(h.addrs())})
		} else if !w.source.sameRecords(h.source) {
			out = append(out, Difference{fmt.Sprintf(format, name), fmt.Sprintf("%d targets", len(w.source.Targets)), fmt.Sprintf("%d different targets", len(h.source.Targets))})
		}
	}
	for name, h := range have {
		if want[name] == nil {
			out = append(out, Difference{fmt.Sprintf(format, name), "unknown", fmt.Sprint(h.addrs())})
		}
	}
	return out
}

// Probe queries every address of the resolver over the network, as a client would. It returns the
// errors of those that do not answer within timeout. A REFUSED answer counts as success.
func (s *Server) Probe(ctx context.Context, timeout time.Duration) map[netip.AddrPort]error {
	out := map[netip.AddrPort]error{}
	for _, addr := range s.tables.Load().listen {
		c := mdns.Client{Timeout: timeout}
		m := new(mdns.Msg).SetQuestion("probe.", mdns.TypeA)
		if _, _, err := c.ExchangeContext(ctx, m, addr.String()); err != nil {
			out[addr] = err
		}
	}
	return out
}
