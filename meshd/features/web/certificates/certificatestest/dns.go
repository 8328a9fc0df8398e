package certificatestest

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// DNS is a name server for the zone "example.". It resolves every name to 127.0.0.1.
type DNS struct {
	// Address is the server's UDP and TCP address.
	Address string
	// KeyName and Key are the TSIG credentials for updates, in the format used in secrets.
	KeyName, Key string

	mu     sync.Mutex
	hidden bool
	texts  map[string][]string
	cnames map[string]string
}

const zone = "example."

// NewDNS starts a server.
func NewDNS(t testing.TB) *DNS {
	t.Helper()
	d := &DNS{KeyName: "proxy", Key: "c2VjcmV0IG9mIHRoZSBwcm94eQ==", texts: map[string][]string{}, cnames: map[string]string{}}
	l, err := net.Listen("tcp", FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	d.Address = l.Addr().String()
	p, err := net.ListenPacket("udp", d.Address)
	if err != nil {
		t.Fatal(err)
	}
	keys := map[string]string{dns.Fqdn(d.KeyName): d.Key}
	accept := func(h dns.Header) dns.MsgAcceptAction { // by default it refuses updates
		if opcode := int(h.Bits>>11) & 0xF; opcode == dns.OpcodeUpdate {
			return dns.MsgAccept
		}
		return dns.DefaultMsgAcceptFunc(h)
	}
	for _, s := range []*dns.Server{{Listener: l}, {PacketConn: p}} {
		s.Handler, s.TsigSecret, s.MsgAcceptFunc = dns.HandlerFunc(d.serve), keys, accept
		go func() { _ = s.ActivateAndServe() }()
		t.Cleanup(func() { _ = s.Shutdown() })
	}
	return d
}

// Hide sets whether A queries get an empty response.
func (d *DNS) Hide(hidden bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hidden = hidden
}

// Alias adds a CNAME record, which the server follows as a resolver does.
func (d *DNS) Alias(name, target string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cnames[dns.Fqdn(name)] = dns.Fqdn(target)
}

// Texts returns the values of all TXT records.
func (d *DNS) Texts() (all []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, some := range d.texts {
		all = append(all, some...)
	}
	return all
}

func (d *DNS) serve(w dns.ResponseWriter, r *dns.Msg) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := new(dns.Msg)
	m.SetReply(r)
	if r.Opcode == dns.OpcodeUpdate {
		m.Rcode = d.update(w, r)
		if tsig := r.IsTsig(); tsig != nil && m.Rcode == dns.RcodeSuccess {
			m.SetTsig(tsig.Hdr.Name, tsig.Algorithm, tsig.Fudge, time.Now().Unix())
		}
	} else {
		m.Answer = d.answer(r.Question[0])
	}
	_ = w.WriteMsg(m)
}

// update applies changes to TXT records and returns the response code.
func (d *DNS) update(w dns.ResponseWriter, r *dns.Msg) int {
	if r.IsTsig() == nil || w.TsigStatus() != nil || r.Question[0].Name != zone {
		return dns.RcodeNotAuth
	}
	for _, rr := range r.Ns {
		txt, ok := rr.(*dns.TXT)
		if !ok {
			return dns.RcodeFormatError
		}
		name, value := strings.ToLower(txt.Hdr.Name), strings.Join(txt.Txt, "")
		if txt.Hdr.Class == dns.ClassNONE {
			d.texts[name] = slices.DeleteFunc(d.texts[name], func(v string) bool { return v == value })
		} else {
			d.texts[name] = append(d.texts[name], value)
		}
	}
	return dns.RcodeSuccess
}

func (d *DNS) answer(q dns.Question) (records []dns.RR) {
	name := strings.ToLower(q.Name)
	add := func(format string, values ...any) {
		rr, err := dns.NewRR(q.Name + " 1 IN " + fmt.Sprintf(format, values...))
		if err == nil {
			records = append(records, rr)
		}
	}
	switch {
	case d.cnames[name] != "":
		add("CNAME %s", d.cnames[name])
		records = append(records, d.answer(dns.Question{Name: d.cnames[name], Qtype: q.Qtype})...)
	case q.Qtype == dns.TypeSOA && name == zone:
		add("SOA ns.example. admin.example. 1 1 1 1 1")
	case q.Qtype == dns.TypeTXT:
		for _, v := range d.texts[name] {
			add("TXT %q", v)
		}
	case q.Qtype == dns.TypeA:
		if !d.hidden {
			add("A 127.0.0.1")
		}
	}
	return records
}
