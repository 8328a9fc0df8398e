package dns

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

func manyAddrs(n int) (out []netip.Addr) {
	for i := range n {
		out = append(out, netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}))
	}
	return out
}

// askOffering sends a query over UDP only, as HAProxy does.
func askOffering(t *testing.T, addr, name string, size uint16) *mdns.Msg {
	t.Helper()
	c := mdns.Client{Timeout: 8 * time.Second}
	r, _, err := c.Exchange(new(mdns.Msg).SetQuestion(name, mdns.TypeA).SetEdns0(size, false), addr)
	if err != nil {
		t.Fatalf("%s with %d bytes: %v", name, size, err)
	}
	return r
}

func TestAnswersFillTheSizeThatClientsOffer(t *testing.T) {
	for _, c := range []struct {
		records   int
		size      uint16
		truncated bool
	}{{100, 1232, true}, {100, 4096, false}, {500, 4096, true}, {500, 8192, false}, {4000, 65535, false}, {5000, 65535, true}} {
		_, addr := run(t, Config{}, State{
			Zones:   map[string]Zone{"z": {Names: map[string]Name{"tasks.web": {Addrs: manyAddrs(c.records)}}}},
			Clients: map[netip.Addr]Client{addrs("127.0.0.1")[0]: {Zones: []string{"z"}}},
		})
		if r := askOffering(t, addr, "tasks.web.", c.size); r.Truncated != c.truncated || (len(r.Answer) < c.records) != c.truncated {
			t.Errorf("%+v: got %d records, truncated %t", c, len(r.Answer), r.Truncated)
		}
	}
}

func TestForwardedAnswersFillTheSizeThatClientsOffer(t *testing.T) {
	const records = 300
	for _, broken := range []string{"neither", "tcp"} {
		t.Run(fmt.Sprint(broken, " is broken"), func(t *testing.T) {
			up := upstream(t, func(w mdns.ResponseWriter, q *mdns.Msg) {
				network := w.RemoteAddr().Network()
				if network == broken {
					w.Close()
					return
				}
				m := new(mdns.Msg).SetReply(q)
				for _, a := range manyAddrs(records) {
					header := mdns.RR_Header{Name: q.Question[0].Name, Rrtype: mdns.TypeA, Class: mdns.ClassINET, Ttl: 60}
					m.Answer = append(m.Answer, &mdns.A{Hdr: header, A: a.AsSlice()})
				}
				if network == "udp" {
					m.Truncate(int(q.IsEdns0().UDPSize()))
				}
				w.WriteMsg(m)
			})
			_, addr := run(t, Config{}, sample(up))
			for _, size := range []uint16{1232, 8192, 8192, 1232} { // the last two come from the cache
				r := askOffering(t, addr, "many.test.", size)
				if whole := size > ednsSize; r.Truncated == whole || (len(r.Answer) == records) != whole {
					t.Errorf("size %d: got %d of %d records, truncated %t", size, len(r.Answer), records, r.Truncated)
				}
			}
		})
	}
}
