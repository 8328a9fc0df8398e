package tasknetwork

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/test/support/labtest"
)

// recordData has the text of a record of each type, for its number.
var recordData = map[uint16]string{
	dns.TypeA: "192.0.%[2]d.%[3]d", dns.TypeAAAA: "2001:db8::%[1]x", dns.TypeTXT: `"text %[1]d" "\000\"\255"`,
	dns.TypeMX: "%[1]d mail.test.", dns.TypeSRV: "%[1]d 0 80 host.test.", dns.TypeNS: "ns%[1]d.test.", dns.TypePTR: "host%[1]d.test.",
	dns.TypeCAA: `0 issue "ca%[1]d.test"`, dns.TypeHTTPS: "1 . port=%[1]d", dns.TypeSOA: "ns.test. root.test. %[1]d 1 1 1 60",
	dns.TypeDS: "%[1]d 13 2 0123", dns.TypeNAPTR: `%[1]d 1 "s" "SIP+D2U" "" _sip._udp.test.`, dns.TypeTLSA: "3 1 1 %04[1]x",
	dns.TypeHIP: "2 2001 AwEA host%[1]d.test.", 65280: `\# 2 %04[1]x`,
}

// lookup is a query, and how the upstream responds to it.
type lookup struct {
	// own is a name of the container's network, or empty for a new outside name.
	own                    string
	qtype, class           uint16
	rd, ad, cd, do, tcp    bool
	size                   uint16 // of EDNS, or zero
	subnet, cookie, casing bool

	delay           time.Duration
	records, rcode  int
	noUDP, noRecurs bool
}

func newLookup(r *rand.Rand) lookup {
	types := []uint16{dns.TypeA, dns.TypeA, dns.TypeAAAA, dns.TypeANY}
	for qtype := range recordData {
		types = append(types, qtype)
	}
	slices.Sort(types)
	l := lookup{
		qtype: oneOf(r, types...), class: rarely[uint16](r, dns.ClassINET, dns.ClassCHAOS, dns.ClassHESIOD, dns.ClassANY),
		rd: rarely(r, true, false), ad: oneOf(r, true, false), cd: rarely(r, false, true), tcp: rarely(r, false, true),
		size: oneOf[uint16](r, 0, 0, 512, 1232, 4096), casing: rarely(r, false, true), noRecurs: rarely(r, false, true),
		delay: rarely(r, 0, 100*time.Millisecond, 2500*time.Millisecond), records: oneOf(r, 0, 1, 1, 2, 20, 70, rarely(r, 300, 1100)),
		rcode: rarely(r, dns.RcodeSuccess, 1, 2, 3, 3, 3, 4, 5, 6, 9),
	}
	if l.size != 0 {
		l.do, l.subnet, l.cookie = rarely(r, false, true), rarely(r, false, true), rarely(r, false, true)
	}
	l.noUDP = l.tcp && r.IntN(2) == 0
	if r.IntN(5) == 0 {
		own := oneOf(r, "own.", "own.example.test.")
		return lookup{own: own, qtype: l.qtype, class: dns.ClassINET, rd: true, tcp: l.tcp, size: l.size, casing: l.casing, records: 1}
	}
	return l
}

// upstream is the name server of all subjects.
type upstream struct {
	// lookups has the lookup for each name, and queries a description of the last query for it.
	lookups, queries sync.Map
}

// serve responds on a host. place says where that is.
func (u *upstream) serve(t testing.TB, h host, at netip.Addr, place string) {
	addr := netip.AddrPortFrom(at, 53).String()
	servers := []*dns.Server{{}, {}}
	labtest.Must(t, h.do(func() (err error) {
		if servers[0].PacketConn, err = net.ListenPacket("udp4", addr); err == nil {
			servers[1].Listener, err = net.Listen("tcp4", addr)
		}
		return err
	}))
	enlarge(servers[0].PacketConn.(*net.UDPConn))
	for i, s := range servers {
		s.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
			if m := u.respond(t, q, place, i == 1); m != nil {
				w.WriteMsg(m)
			}
		})
		go s.ActivateAndServe()
		t.Cleanup(func() { s.Shutdown() })
	}
}

func (u *upstream) respond(t testing.TB, q *dns.Msg, place string, tcp bool) *dns.Msg {
	name, opt := q.Question[0].Name, q.IsEdns0()
	found, known := u.lookups.Load(strings.ToLower(name))
	if !known {
		found = lookup{records: 1}
	}
	l := found.(lookup)
	if l.noUDP && !tcp {
		return nil
	}
	u.queries.Store(strings.ToLower(name), fmt.Sprintf("%s, class %d, rd %t, cd %t, do %t, subnet %q",
		place, q.Question[0].Qclass, q.RecursionDesired, q.CheckingDisabled, opt != nil && opt.Do(), subnetOf(q)))
	if !tcp || l.tcp {
		tick.Sleep(t.Context(), l.delay)
	}
	m, size := new(dns.Msg).SetRcode(q, l.rcode), dns.MinMsgSize
	m.RecursionAvailable, m.Authoritative, m.Compress = !l.noRecurs, l.noRecurs, true
	m.AuthenticatedData = q.AuthenticatedData || opt != nil && opt.Do() // RFC 6840, 5.8
	qtype := q.Question[0].Qtype
	if recordData[qtype] == "" {
		qtype = dns.TypeA
	}
	for i := 0; i < l.records && l.rcode == dns.RcodeSuccess; i++ {
		rr, _ := dns.NewRR(fmt.Sprintf("%[4]s 60 IN %[5]s "+recordData[qtype], i, i>>8, i&255, name, dns.Type(qtype)))
		m.Answer = append(m.Answer, rr)
	}
	if opt != nil {
		size = int(opt.UDPSize())
		subnets := slices.DeleteFunc(opt.Option, func(o dns.EDNS0) bool { return o.Option() != dns.EDNS0SUBNET })
		m.SetEdns0(4096, opt.Do()).IsEdns0().Option = subnets
	}
	if tcp {
		size = dns.MaxMsgSize
	}
	m.Truncate(size)
	return m
}

func subnetOf(m *dns.Msg) string {
	if opt := m.IsEdns0(); opt != nil {
		for _, o := range opt.Option {
			if o.Option() == dns.EDNS0SUBNET {
				return o.String()
			}
		}
	}
	return ""
}

func (l lookup) query(name string) *dns.Msg {
	if l.casing {
		name = strings.ToUpper(name[:2]) + name[2:]
	}
	m := new(dns.Msg).SetQuestion(name, l.qtype)
	m.Question[0].Qclass, m.RecursionDesired, m.AuthenticatedData, m.CheckingDisabled = l.class, l.rd, l.ad, l.cd
	if l.size == 0 {
		return m
	}
	opt := m.SetEdns0(l.size, l.do).IsEdns0()
	if l.subnet {
		opt.Option = append(opt.Option, &dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: 24, Address: net.IPv4(192, 0, 2, 0)})
	}
	if l.cookie {
		opt.Option = append(opt.Option, &dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: "0123456789abcdef"})
	}
	return m
}

// ask sends a query as a stub resolver does: again over TCP if the response is truncated.
func ask(h host, q *dns.Msg, tcp bool, patience time.Duration) (*dns.Msg, error) {
	conn, err := call{udp: !tcp}.dial(h, 0, netip.MustParseAddrPort("127.0.0.11:53"), patience)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	m, _, err := (&dns.Client{Timeout: patience}).ExchangeWithConn(q, &dns.Conn{Conn: conn})
	if err == nil && m.Truncated && !tcp {
		return ask(h, q, true, patience)
	}
	return m, err
}

func (l lookup) run(u *upstream, h host, patience time.Duration) outcome {
	name := l.own
	if name == "" {
		name = fmt.Sprintf("name%d.test.", lastID.Add(1))
		u.lookups.Store(name, l)
		defer u.lookups.Delete(name)
	}
	q := l.query(name)
	m, err := ask(h, q, l.tcp, patience+l.delay)
	query, _ := u.queries.LoadAndDelete(name)
	switch {
	case err != nil:
		return failed(err)
	case m.Rcode == dns.RcodeServerFailure:
		return outcome{failure: "SERVFAIL"}
	case l.own != "": // each has other addresses
		return outcome{seen: fmt.Sprint(dns.RcodeToString[m.Rcode], ", records: ", len(m.Answer) > 0)}
	}
	records := strings.ReplaceAll(fmt.Sprint(m.Answer), q.Question[0].Name, "NAME")
	return outcome{seen: fmt.Sprintf("upstream: %v; client: %s, aa %t, ra %t, ad %t, cd %t, rd %t, subnet %q, %d records with the sum %x",
		query, dns.RcodeToString[m.Rcode], m.Authoritative, m.RecursionAvailable, m.AuthenticatedData, m.CheckingDisabled,
		m.RecursionDesired, subnetOf(m), len(m.Answer), checksum([]byte(records)))}
}

// burst asks for many slow names at the same time, as a crawler or a mail server does.
func burst(u *upstream, h host, n int, tcp bool, patience time.Duration) outcome {
	var failures atomic.Int32
	var all sync.WaitGroup
	l := lookup{qtype: dns.TypeA, class: dns.ClassINET, rd: true, tcp: tcp, records: 1, delay: time.Second}
	for range n {
		all.Go(func() {
			for range 3 { // a socket's buffer may overflow, or a busy machine may delay the upstream. A refusal at once is final
				began := time.Now()
				if l.run(u, h, patience/2).failure == "" {
					return
				} else if time.Since(began) < l.delay {
					break
				}
			}
			failures.Add(1)
		})
	}
	if all.Wait(); failures.Load() > 0 {
		return outcome{failure: fmt.Sprint(failures.Load(), " have failed")}
	}
	return outcome{}
}
