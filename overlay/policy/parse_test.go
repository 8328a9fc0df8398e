package policy

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func rangeOf(text string) Peer { return Peer{Kind: Range, Range: netip.MustParsePrefix(text)} }

// validRules has each rule under the text that String returns.
func validRules() map[string]Rule {
	web := Peer{Kind: Service, Name: "web"}
	return map[string]Rule{
		"web":                     {Peer: web},
		"web:5432":                {Peer: web, Ports: Ports{TCP, 5432, 5432}},
		"web:1-65535/udp":         {Peer: web, Ports: Ports{UDP, 1, 65535}},
		"web:icmp":                {Peer: web, Ports: Ports{Protocol: ICMP}},
		"service/node":            {Peer: Peer{Kind: Service, Name: "node"}},
		"service/none":            {Peer: Peer{Kind: Service, Name: "none"}},
		"service/2048":            {Peer: Peer{Kind: Service, Name: "2048"}},
		"stack":                   {Peer: Peer{Kind: Service, Name: "stack"}},
		"stack/ops":               {Peer: Peer{Kind: Stack, Name: "ops"}},
		"container/a.1":           {Peer: Peer{Kind: Container, Name: "a.1"}},
		"device/laptop":           {Peer: Peer{Kind: Device, Name: "laptop"}},
		"192.0.2.1":               {Peer: rangeOf("192.0.2.1/32")},
		"192.0.2.0/24:53/udp":     {Peer: rangeOf("192.0.2.0/24"), Ports: Ports{UDP, 53, 53}},
		"2001:db8::1":             {Peer: rangeOf("2001:db8::1/128")},
		"2001:db8:1:2:3:4:5:6":    {Peer: rangeOf("2001:db8:1:2:3:4:5:6/128")},
		"[2001:db8::/32]:443":     {Peer: rangeOf("2001:db8::/32"), Ports: Ports{TCP, 443, 443}},
		"*.example.com":           {Peer: Peer{Kind: Name, Name: "*.example.com"}},
		"_sip._tcp.1.example.com": {Peer: Peer{Kind: Name, Name: "_sip._tcp.1.example.com"}},
		"intranet.":               {Peer: Peer{Kind: Name, Name: "intranet"}},
		"node:22":                 {Peer: Peer{Kind: Node}, Ports: Ports{TCP, 22, 22}},
		"outside":                 {Peer: Peer{Kind: Outside}},
		"any":                     {Peer: Peer{Kind: Any}},
		"http-proxy":              {Peer: Peer{Kind: Proxy}, Ports: RoutePorts()},
	}
}

func TestParseRule(t *testing.T) {
	for text, want := range validRules() {
		if got, err := parseRule(text); err != nil || got != want || got.String() != text {
			t.Errorf("%s: got %#v (%s), %v, want %#v", text, got, got, err, want)
		}
	}
}

func TestParseList(t *testing.T) {
	for text, want := range map[string]string{
		" none\n":                           "none",
		"a,b\n c,\n":                        "a, b, c",
		"a:80/tcp, service/a:80-80":         "a:80",
		"API.Example.com., [2001:DB8::0:1]": "api.example.com, 2001:db8::1",
	} {
		if got, err := ParseTo(text); err != nil || Format(got) != want {
			t.Errorf("%q: got %v, %v, want %s", text, got, err, want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for want, texts := range map[string][]string{
		"the list is empty":         {"", " , "},
		"cannot be combined":        {"none, web", "none:80"},
		"needs its own peer":        {"web:80,443", "53/udp"},
		"invalid port":              {"web:", "web: 80", "web:http", "web:80/sctp", "web:80-", "web:+80", "web:80:80", "https://example.com"},
		"between 1 and 65535":       {"web:0", "web:65536", "web:1-65536"},
		"greater than the last":     {"web:2-1"},
		"invalid address or range":  {"192.0.2", "192.0.2.256", "192.0.2.0/33"},
		"needs brackets":            {"2001:db8::/32:443", "[2001:db8::1", "fe80::1%eth0"},
		"write 192.0.2.0/24 for":    {"192.0.2.1/24"},
		"IPv4 address as 192.0.2.1": {"::ffff:192.0.2.1"},
		"unknown kind":              {"network/front", "example.com/path"},
		"invalid DNS name":          {"*", "*example.com", "a.*.com", "a..com", ".", "bücher.example", strings.Repeat("a.", 128)},
		"invalid name of a":         {"stack/", ":80", "w\x1b[2J", "[web]"},
		"only be a source":          {"http-proxy"},
		"the limit is 1000":         {strings.Repeat("a,", MaxRules+1)},
	} {
		for _, text := range texts {
			if _, err := ParseTo(text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%.40q: got %v, want %q", text, err, want)
			}
		}
	}
	if rules, err := ParseFrom("example.com, web"); err == nil || Format(rules) != "web" {
		t.Errorf("a DNS name as a source: got %v, %v, want only web and an error", rules, err)
	}
}

// What has been parsed is printed so that it parses to the same, and errors are safe for a terminal.
func FuzzParse(f *testing.F) {
	for text := range validRules() {
		f.Add(text + ", \x1b")
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, parse := range []func(string) ([]Rule, error){ParseFrom, ParseTo} {
			rules, err := parse(text)
			if err != nil && strings.ContainsFunc(err.Error(), func(r rune) bool { return r < ' ' }) {
				t.Errorf("the error has a control character: %q", err)
			}
			if again, err := parse(Format(rules)); err != nil || !slices.Equal(again, rules) {
				t.Errorf("%#v was printed as %q, and came back as %#v, %v", rules, Format(rules), again, err)
			}
		}
	})
}
