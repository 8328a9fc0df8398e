package userchain

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// In each case, the rules that should be found begin with an asterisk.
func TestDiffering(t *testing.T) {
	ports := []Port{{"tcp", 443, 443}, {"tcp", 15432, 5432}}
	for name, c := range map[string]struct {
		ignored bool
		rules   string
	}{
		"bans": {rules: `-A DOCKER-USER -s 203.0.113.7/32 -j DROP
			-A DOCKER-USER -p tcp -m multiport --dports 80,443 -j f2b
			-A DOCKER-USER -m set --match-set bad src -j DROP
			-A f2b -s 203.0.113.8/32 -j REJECT --reject-with icmp-port-unreachable
			-A f2b -j RETURN`},
		"bans on an upgraded node": {ignored: true, rules: `-A DOCKER-USER -p tcp -m multiport --dports 80,443 -j f2b
			-A DOCKER-USER -p udp -j DROP
			-A DOCKER-USER -i docker0 -j DROP
			*-A f2b -s 203.0.113.8/32 -j REJECT
			-A f2b -s 203.0.113.9/32 -j REJECT
			-A INPUT -j DROP`},
		"the port of the container": {rules: `*-A DOCKER-USER -p tcp -m tcp --dport 5432 -j DROP
			*-A DOCKER-USER -p tcp -m tcp --dport 15000:16000 -j DROP
			-A DOCKER-USER -p udp -m udp --dport 5432 -j DROP
			-A DOCKER-USER -p tcp -m tcp --dport 443 -j DROP
			-A DOCKER-USER -p tcp -m conntrack --ctorigdstport 15432 -j DROP`},
		"a jail for the port of the container": {rules: `*-A DOCKER-USER -p tcp -m multiport --dports 5432 -j f2b
			-A f2b -s 203.0.113.8/32 -j REJECT`},
		"the address or the bridge of the container": {rules: `*-A DOCKER-USER -d 172.18.0.9/32 -j DROP
			*-A DOCKER-USER -o br-0123456789ab -j DROP
			*-A DOCKER-USER -d 10.5.0.0/24 -j DROP
			*-A DOCKER-USER -m set --match-set servers dst -j DROP`},
		"what containers send": {rules: `-A DOCKER-USER -d 169.254.169.254/32 -j DROP
			-A DOCKER-USER -s 172.17.0.0/16 -d 192.168.0.0/16 -j DROP
			-A DOCKER-USER -i docker0 ! -o docker0 -j DROP
			-A DOCKER-USER -o eth0 -p tcp -m tcp --dport 5432 -j DROP
			*-A DOCKER-USER -d 192.168.0.0/16 -j DROP`},
		"clients in a pool of the engine": {rules: `*-A DOCKER-USER -s 172.31.0.0/16 -p tcp -m tcp --dport 5432 -j DROP
			-A DOCKER-USER -s 10.5.0.0/24 -p tcp -m tcp --dport 5432 -j DROP`},
		"a port that INPUT closes": {rules: `-A DOCKER-USER -s 203.0.113.7/32 -j DROP
			*-A DOCKER-USER -i eth0 -j ACCEPT
			-A DOCKER-USER -p udp -j ACCEPT
			-A INPUT -m mark --mark 0x4f000000/0x4f000000 -m comment --comment meshd-published -j DOCKER-USER
			-A INPUT -j ufw-user-input
			-A ufw-user-input -p tcp -m tcp --dport 15432 -j DROP`},
		"exceptions": {rules: `-A DOCKER-USER -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN
			*-A DOCKER-USER -p tcp -m tcp --dport 5432 -m comment --comment "-j DROP" -j RETURN
			-A DOCKER-USER -i eth0 -j DROP
			-A DOCKER-USER -o docker0 -j ACCEPT`},
	} {
		var want []string
		for line := range strings.Lines(c.rules) {
			if rule, found := strings.CutPrefix(strings.TrimSpace(line), "*"); found {
				want = append(want, rule)
			}
		}
		chain := Chain{Rules: RulesIn(strings.ReplaceAll(c.rules, "*", "")), Called: !c.ignored}
		chain.Local = []netip.Prefix{netip.MustParsePrefix("192.168.1.2/32"), netip.MustParsePrefix("10.5.0.0/16")}
		if got := chain.Differing(ports); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func FuzzDiffering(f *testing.F) {
	f.Add("-A DOCKER-USER ! -s 10.0.0.0/8 -p tcp --dport 1:2 -j a\n-A a -j DOCKER-USER\n-A a '' -j DROP", true)
	f.Fuzz(func(t *testing.T, text string, called bool) {
		c := Chain{Rules: RulesIn(text), Called: called}
		for _, rule := range c.Differing([]Port{{"tcp", 1, 3}}) {
			if !strings.Contains(text, rule) {
				t.Errorf("%q is not one of the rules", rule)
			}
		}
	})
}
