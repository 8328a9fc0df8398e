package certificates

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/libdns/libdns"
	"github.com/miekg/dns"
)

// dnsUpdate changes the records of a zone by DNS UPDATE (RFC 2136), which BIND, Knot, PowerDNS and others understand. It implements
// certmagic.DNSProvider.
type dnsUpdate struct {
	Server string `json:"server"` // host name or address, with a port unless it is 53
	// KeyName, KeyAlgorithm and Key configure TSIG. Key is in base64, as tsig-keygen prints it.
	KeyName      string `json:"key_name"`
	KeyAlgorithm string `json:"key_algorithm"` // hmac-sha256 if it is empty
	Key          string `json:"key"`
}

const (
	// updateTTL is the TTL of the records, in seconds.
	updateTTL = 60
	// clockSkew is the allowed clock difference (TSIG fudge) in seconds, as recommended by RFC 8945.
	clockSkew = 300
)

// AppendRecords implements libdns.RecordAppender.
func (u *dnsUpdate) AppendRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	return records, u.update(ctx, zone, records, (*dns.Msg).Insert)
}

// DeleteRecords implements libdns.RecordDeleter.
func (u *dnsUpdate) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	return records, u.update(ctx, zone, records, (*dns.Msg).Remove)
}

// update sends a request with TXT records, which are all that certmagic needs.
func (u *dnsUpdate) update(ctx context.Context, zone string, records []libdns.Record, change func(*dns.Msg, []dns.RR)) error {
	m := new(dns.Msg)
	m.SetUpdate(dns.Fqdn(zone))
	for _, r := range records {
		rr := r.RR()
		change(m, []dns.RR{&dns.TXT{
			Hdr: dns.RR_Header{Name: dns.Fqdn(libdns.AbsoluteName(rr.Name, zone)), Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: updateTTL}, Txt: []string{rr.Data},
		}})
	}
	client := dns.Client{Net: "tcp"}
	if u.KeyName != "" {
		algorithm := dns.HmacSHA256
		if u.KeyAlgorithm != "" {
			algorithm = dns.CanonicalName(u.KeyAlgorithm)
		}
		name := dns.CanonicalName(u.KeyName)
		client.TsigSecret = map[string]string{name: u.Key}
		m.SetTsig(name, algorithm, clockSkew, time.Now().Unix())
	}
	server := u.Server
	if _, _, err := net.SplitHostPort(server); err != nil {
		server = net.JoinHostPort(server, "53")
	}
	answer, _, err := client.ExchangeContext(ctx, m, server)
	if err != nil {
		return fmt.Errorf("update DNS zone %s: %w", zone, err)
	}
	if answer.Rcode != dns.RcodeSuccess {
		return fmt.Errorf("update DNS zone %s: the server responded with %s", zone, dns.RcodeToString[answer.Rcode])
	}
	return nil
}
