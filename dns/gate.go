package dns

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/meshd/meshd/internal/overlimit"
)

// Gate decides which names outside the zones a client may resolve, and learns the answers before the client does, also those from the
// cache. An Offload never gets these. Names are in lower case, without a trailing dot. The methods are called concurrently.
type Gate interface {
	// Allows reports whether a client may resolve a name, and whether there are names that it may not resolve.
	Allows(client netip.Addr, name string) (allowed, limited bool)
	// Refused is called when a client gets NXDOMAIN because of Allows.
	Refused(client netip.Addr, name string)
	// Resolved is called for each answer with records. It gets the addresses that the name leads to, and the targets of its CNAME and SRV
	// records. After an error the client gets SERVFAIL.
	Resolved(ctx context.Context, client netip.Addr, name string, qtype uint16, addrs []netip.Addr, aliases []string, ttl time.Duration) error
}

// gateLogPeriod is the least time between two warnings about errors of the gate.
const gateLogPeriod = time.Minute

// askThroughGate is ask for the names that the gate allows.
func (f *forwarder) askThroughGate(ctx context.Context, r request, c *client) (_ *mdns.Msg, stale bool, _ error) {
	asked, clientIP := r.msg, r.client
	toNext := c.decline && !f.returned(asked, clientIP)
	if f.gate == nil {
		return f.ask(ctx, r, c, toNext)
	}
	q := asked.Question[0]
	name := gateName(q.Name)
	allowed, limited := f.gate.Allows(clientIP, name)
	switch {
	case !allowed:
		f.gate.Refused(clientIP, name)
		// musl ends its search list at any other code. Without an SOA record, clients do not cache the answer (RFC 2308, 5).
		return ownReply(asked, mdns.RcodeNameError), false, nil
	case limited && q.Qclass != mdns.ClassINET && q.Qclass != mdns.ClassANY:
		return ownReply(asked, mdns.RcodeRefused), false, nil
	case limited && !commonType(q.Qtype):
		return ownReply(asked, mdns.RcodeSuccess), false, nil
	case limited: // flags and the case of letters could carry data
		r.msg = new(mdns.Msg).SetQuestion(lowerString(q.Name), q.Qtype).SetEdns0(ednsSize, false)
	}
	answer, stale, err := f.ask(ctx, r, c, toNext)
	if limited && hasVerbatim(err) { // the gate cannot learn it
		f.onLimit(overlimit.DNSRecords, maxRecords, clientIP)
		return nil, false, errComplex
	}
	if err != nil || answer.Rcode != mdns.RcodeSuccess || len(answer.Answer) == 0 {
		return answer, stale, err
	}
	found := follow(answer, name)
	err = f.gate.Resolved(ctx, clientIP, name, q.Qtype, found.addrs, found.aliases, time.Duration(found.ttl)*time.Second)
	if err != nil && !errors.Is(err, context.Canceled) {
		f.gateLog.Do(func() { f.log.Warn("cannot allow a resolved address", "client", clientIP, "name", name, "error", err) })
	}
	return answer, stale && err == nil, err
}

// gateName returns a name as a Gate takes it. A dot within a label is written as a number, so that it cannot pass for the label's end.
func gateName(name string) string {
	name = strings.ReplaceAll(strings.ReplaceAll(name, `\\`, `\092`), `\.`, `\046`)
	return lowerString(strings.TrimSuffix(name, "."))
}

// commonType reports whether applications ask for a type of record. All types together would carry two bytes in each query.
func commonType(qtype uint16) bool {
	switch qtype {
	case mdns.TypeA, mdns.TypeAAAA, mdns.TypeCNAME, mdns.TypeSRV, mdns.TypeTXT, mdns.TypeMX, mdns.TypePTR, mdns.TypeNS, mdns.TypeSOA,
		mdns.TypeCAA, mdns.TypeNAPTR, mdns.TypeHTTPS, mdns.TypeSVCB:
		return true
	}
	return false
}

// chain is what a name leads to.
type chain struct {
	addrs   []netip.Addr
	aliases []string
	// ttl is the longest of the records.
	ttl uint32
}

// follow returns what a name leads to in an answer. Records of other names do not count.
func follow(m *mdns.Msg, name string) chain {
	var c chain
	next := map[string]*mdns.CNAME{}
	for _, rr := range slices.Backward(m.Answer) { // the first record of a name counts
		if alias, ok := rr.(*mdns.CNAME); ok {
			next[gateName(alias.Hdr.Name)] = alias
		}
	}
	for alias := next[name]; alias != nil; alias = next[name] {
		delete(next, name) // so a loop ends
		name = gateName(alias.Target)
		c.addAlias(alias, name)
	}
	targets := map[string]bool{}
	for _, rr := range m.Answer {
		if gateName(rr.Header().Name) != name {
			continue
		}
		c.addAddr(rr)
		if srv, ok := rr.(*mdns.SRV); ok {
			targets[gateName(srv.Target)] = true
			c.addAlias(rr, gateName(srv.Target))
		}
	}
	for _, rr := range m.Extra {
		if targets[gateName(rr.Header().Name)] {
			c.addAddr(rr)
		}
	}
	return c
}

func (c *chain) addAlias(rr mdns.RR, name string) {
	if name != "" {
		c.aliases, c.ttl = append(c.aliases, name), max(c.ttl, rr.Header().Ttl)
	}
}

// addAddr adds the address of a record, if it has one.
func (c *chain) addAddr(rr mdns.RR) {
	var ip []byte
	switch rr := rr.(type) {
	case *mdns.A:
		ip = rr.A
	case *mdns.AAAA:
		ip = rr.AAAA
	}
	if addr, ok := netip.AddrFromSlice(ip); ok {
		c.addrs, c.ttl = append(c.addrs, addr.Unmap()), max(c.ttl, rr.Header().Ttl)
	}
}
