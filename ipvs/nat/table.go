package nat

import (
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
)

// Table is the name of our table.
const Table = "meshd_balance"

// The chains, besides one for each service.
const (
	chainServices = "services"    // finds the service of a connection
	chainIn       = "prerouting"  // connections from outside and from containers
	chainOwn      = "output"      // connections from processes of the node
	chainSelf     = "postrouting" // backends that are their own clients, port forwards, and keepSource6
)

func table() *nftables.Table {
	return &nftables.Table{Name: Table, Family: nftables.TableFamilyINet}
}

// chains returns the chains, without those of services.
func chains() []*nftables.Chain {
	chain := func(name string, hook *nftables.ChainHook, priority *nftables.ChainPriority) *nftables.Chain {
		return &nftables.Chain{Name: name, Table: table(), Type: nftables.ChainTypeNAT, Hooknum: hook, Priority: priority}
	}
	// Other programs, such as Docker, may translate the same port to another destination. The first translation wins.
	first := new(*nftables.ChainPriorityNATDest - 1)
	return []*nftables.Chain{
		{Name: chainServices, Table: table()},
		chain(chainIn, nftables.ChainHookPrerouting, first),
		chain(chainOwn, nftables.ChainHookOutput, first),
		chain(chainSelf, nftables.ChainHookPostrouting, new(*nftables.ChainPriorityNATSource-1)),
	}
}

// serviceChain returns the chain of the service with index i.
func serviceChain(i int) *nftables.Chain {
	return &nftables.Chain{Name: fmt.Sprintf("service-%d", i), Table: table()}
}

// rule is the rule of a service.
type rule struct {
	service ipvs.Service
	// nodes are the addresses of the service, all of the same IP version.
	nodes []netip.Addr
	// slots are the backends for new connections. Each one occurs in proportion to its weight.
	slots []ipvs.Backend
	// firstSlot is the number of slots of all earlier rules.
	firstSlot int
}

// maxSlots is the maximum number of slots of a service, unless it has more backends.
const maxSlots = 1024

// rulesOf returns the rules of a state. A published port without an available backend has none: the node refuses its connections.
func rulesOf(s ipvs.State) []rule {
	var out []rule
	next := 0
	for _, svc := range s.Services {
		if svc.VIP.IsValid() && svc.VIP.IsLoopback() {
			continue // not supported, see doc.go
		}
		r := rule{service: svc, nodes: addrsOf(s, svc), slots: slots(svc), firstSlot: next}
		if (len(r.slots) > 0 || !svc.Published()) && len(r.nodes) > 0 {
			out = append(out, r)
			next += len(r.slots)
		}
	}
	return out
}

// addrsOf returns the addresses of a service.
func addrsOf(s ipvs.State, svc ipvs.Service) []netip.Addr {
	if !svc.Everywhere() || !svc.Published() {
		return []netip.Addr{svc.VIP}
	}
	return slices.DeleteFunc(slices.Clone(s.NodeAddrs), func(a netip.Addr) bool { return a.Is6() != (svc.VIP == netip.IPv6Unspecified()) })
}

// slots returns the slots of a service, see rule.
func slots(s ipvs.Service) []ipvs.Backend {
	serving := s.Choosable()
	total := 0
	for _, b := range serving {
		total += int(b.Weight)
	}
	var out []ipvs.Backend
	for _, b := range serving {
		n := int(b.Weight)
		if total > maxSlots {
			n = max(1, n*maxSlots/total)
		}
		for range n {
			out = append(out, b)
		}
	}
	return out
}

func locals(rules []rule, v version) []netip.Addr {
	var out []netip.Addr
	for _, r := range rules {
		for _, b := range r.slots {
			if b.Local && v.is(b.Addr) {
				out = append(out, b.Addr)
			}
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// fingerprint returns a hash of the rules. It is the comment of each rule, by which Set recognizes its own.
func fingerprint(rules []rule, s ipvs.State) string {
	h := fnv.New64a()
	fmt.Fprintf(h, "%+v %v %v", rules, s.Subnets, s.TunnelAddr)
	return fmt.Sprintf("%x", h.Sum64())
}

// version is an IP version.
type version struct {
	name   string // suffix of its maps' names
	proto  byte   // NFPROTO
	kind   nftables.SetDatatype
	size   uint32 // of an address, in bytes
	source uint32 // offset of the source address in the header; the destination follows
}

func versions() []version {
	return []version{
		{"4", unix.NFPROTO_IPV4, nftables.TypeIPAddr, 4, 12},
		{"6", unix.NFPROTO_IPV6, nftables.TypeIP6Addr, 16, 8},
	}
}

func (v version) is6() bool { return v.proto == unix.NFPROTO_IPV6 }

func (v version) is(a netip.Addr) bool { return uint32(a.BitLen()) == 8*v.size }
