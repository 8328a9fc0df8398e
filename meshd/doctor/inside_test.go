package doctor

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// nameServer starts a name server that knows one name. It answers queries for others with a response code, or not at all if
// the code is negative.
func nameServer(t *testing.T, known string, others int) netip.AddrPort {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, r *dns.Msg) {
		q := r.Question[0]
		reply := new(dns.Msg).SetReply(r)
		switch {
		case q.Name != known+"." && others < 0:
			return
		case q.Name != known+".":
			reply.Rcode = others
		case q.Qtype == dns.TypeA:
			reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IPv4(192, 0, 2, 9)}}
		}
		_ = w.WriteMsg(reply)
	})}
	go func() { _ = server.ActivateAndServe() }()
	t.Cleanup(func() { _ = server.Shutdown() })
	return conn.LocalAddr().(*net.UDPAddr).AddrPort()
}

// resolverOf returns a resolver that uses only this server.
func resolverOf(server netip.AddrPort) *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "udp", server.String())
	}}
}

func TestInside(t *testing.T) {
	server := nameServer(t, "own", dns.RcodeNameError)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	in, tell := io.Pipe()
	told, out := io.Pipe()
	ended := make(chan error, 1)
	go func() { ended <- tries{resolverOf(server), server.Port()}.serve(l, in, out) }()
	what := ContainerTests{Own: "own", Outside: OutsideName(), Beyond: []netip.Addr{server.Addr()}, Time: 20 * time.Second, Word: "word"}
	if err := json.NewEncoder(tell).Encode(what); err != nil {
		t.Fatal(err)
	}
	var got ContainerResults
	if err := json.NewDecoder(told).Decode(&got); err != nil || got != (ContainerResults{Reached: server.Addr()}) {
		t.Errorf("tried: %+v, %v", got, err)
	}
	at := l.Addr().(*net.TCPAddr).AddrPort()
	if got := Call(t.Context(), at, "word"); got != (CallResult{}) {
		t.Errorf("a working port: %+v", got)
	}
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if Call(short, at, "another").Error == "" {
		t.Error("Call accepts another word")
	}
	tell.Close()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestInsideReportsFailures(t *testing.T) {
	const limit = 2 * time.Second
	for name, c := range map[string]struct {
		others int
		own    string
		want   ContainerResults
	}{
		"no upstream answers": {dns.RcodeServerFailure, "own", ContainerResults{Outside: "server misbehaving"}},
		"another server":      {dns.RcodeNameError, "elsewhere", ContainerResults{Own: "no such host"}},
		"no response":         {-1, "elsewhere", ContainerResults{Own: "i/o timeout", Outside: "i/o timeout"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := nameServer(t, "own", c.others)
			got := tries{resolver: resolverOf(server)}.all(ContainerTests{Own: c.own, Outside: OutsideName(), Time: limit})
			if got != c.want {
				t.Errorf("%+v, want %+v", got, c.want)
			}
		})
	}
	if err := (tries{}).serve(nil, strings.NewReader("nonsense"), io.Discard); err == nil {
		t.Error("invalid input is accepted")
	}
}
