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
			*-A f2b -s 203.0.113.8/32 -j REJECT
			-A f2b -s 203.0.113.9/32 -j REJECT
			-A INPUT -j DROP`},
		"the port of the container": {rules: `*-A DOCKER-USER -p tcp -m tcp --dport 5432 -j DROP
			-A DOCKER-USER -p udp -m udp --dport 5432 -j DROP
			-A DOCKER-USER -p tcp -m tcp --dport 443 -j DROP
			-A DOCKER-USER -s 203.0.113.7/32 -p tcp -m conntrack --ctorigdstport 15432 -j DROP`},
		"a port that is closed in both ways": {rules: `-A DOCKER-USER -p tcp -m tcp --dport 5432 -j DROP
			-A DOCKER-USER -p tcp -m conntrack --ctorigdstport 15432 -j DROP`},
		"the published port": {rules: `*-A DOCKER-USER -p tcp -m tcp --dport 15000:16000 -j DROP`},
		"a jail for the port of the container": {rules: `*-A DOCKER-USER -p tcp -m multiport --dports 5432 -j f2b
			-A f2b -s 203.0.113.8/32 -j REJECT`},
		"the address or the bridge of the container": {rules: `*-A DOCKER-USER -d 172.18.0.9/32 -j DROP
			*-A DOCKER-USER -o br-0123456789ab -j DROP
			*-A DOCKER-USER -d 10.5.0.0/24 -j DROP
			*-A DOCKER-USER -m set --match-set servers dst -j DROP`},
		"what containers send": {rules: `-A DOCKER-USER -d 169.254.169.254/32 -j DROP
			-A DOCKER-USER -s 172.17.0.0/16 -d 192.168.0.0/16 -m conntrack --ctstate NEW -j DROP
			-A DOCKER-USER -i docker0 ! -o docker0 -p tcp -m tcp --dport 25 -j DROP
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
		"later packets": {rules: `*-A DOCKER-USER -p tcp -m string --string "-wp-login" --algo bm -j DROP
			*-A DOCKER-USER -p tcp -m hashlimit --hashlimit-above 50/sec --hashlimit-mode srcip --hashlimit-name a -j DROP
			*-A DOCKER-USER -p tcp -m tcp ! --tcp-flags FIN,SYN,RST,ACK SYN -m length --length 1000:1500 -j DROP
			*-A DOCKER-USER -s 203.0.113.7/32 -m conntrack --ctstate ESTABLISHED -j DROP
			*-A DOCKER-USER -p tcp -m conntrack --ctstate NEW -m connlimit --connlimit-above 9 -j REJECT
			-A DOCKER-USER -p tcp -m tcp --tcp-flags FIN,SYN,RST,ACK SYN -m recent --update --seconds 9 --hitcount 9 --name a -j DROP
			-A DOCKER-USER -p tcp -m tcp --tcp-flags FIN,SYN,RST,PSH,ACK,URG NONE -j DROP
			-A DOCKER-USER -m conntrack --ctstate INVALID -j DROP
			-A DOCKER-USER -m geoip ! --source-country DE -i eth0 -j DROP
			-A DOCKER-USER -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN
			-A DOCKER-USER -p tcp -m hashlimit --hashlimit-above 5/sec --hashlimit-mode srcip --hashlimit-name b -j DROP`},
		"responses": {rules: `*-A DOCKER-USER -d 203.0.113.7/32 -j DROP
			*-A DOCKER-USER -o eth0 -p tcp -m tcp --sport 5432 -j DROP
			-A DOCKER-USER -d 203.0.113.8/32 -m conntrack --ctstate NEW -j DROP`},
		"exceptions": {rules: `-A DOCKER-USER -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN
			*-A DOCKER-USER -p tcp -m tcp --dport 5432 -m comment --comment "-j DROP" -j RETURN
			-A DOCKER-USER -i eth0 -j DROP
			-A DOCKER-USER -o docker0 -j ACCEPT`},
	} {
		finds(t, name, c.rules, func(chain Chain) []string {
			chain.Called = !c.ignored
			return chain.Differing(ports)
		})
	}
}

func finds(t *testing.T, name, rules string, judge func(Chain) []string) {
	t.Helper()
	var want []string
	for line := range strings.Lines(rules) {
		if rule, found := strings.CutPrefix(strings.TrimSpace(line), "*"); found {
			want = append(want, rule)
		}
	}
	got := judge(Chain{
		Rules: RulesIn(strings.ReplaceAll(rules, "*", "")), NamedBridges: NamedBridgesIn(rules),
		Local: []netip.Prefix{netip.MustParsePrefix("192.168.1.2/32"), netip.MustParsePrefix("10.5.0.0/16")},
		Tasks: []netip.Prefix{netip.MustParsePrefix("10.255.0.0/16")}, Restricted: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
	})
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func TestDifferingWithoutEBPF(t *testing.T) {
	const rules = `*-A DOCKER-USER -o br-+ -p tcp -m tcp --dport 5432 -j DROP
		-A DOCKER-USER -s 203.0.113.7/32 -p tcp -m tcp --dport 5432 -j DROP
		-A DOCKER-USER -p tcp -m string --string "wp-login" --algo bm -j DROP`
	finds(t, "forwarded", rules, func(c Chain) []string {
		c.Called, c.Forwarded = true, true
		return c.Differing([]Port{{"tcp", 15432, 5432}})
	})
}

func TestDifferingForTasks(t *testing.T) {
	for name, rules := range map[string]string{
		"the metadata service": `*-A DOCKER-USER -d 169.254.169.254/32 -i docker+ -j DROP
			*-A DOCKER-USER -d 169.254.169.253/32 -i br-+ -j REJECT
			*-A DOCKER-USER -s 172.17.0.0/16 -d 169.254.169.252/32 -j DROP
			-A DOCKER-USER -d 169.254.169.251/32 -j DROP`,
		"bridges with names of their own": `*-A DOCKER-USER -d 169.254.169.254/32 -i shop0 -j DROP
			*-A DOCKER-USER -d 169.254.169.254/32 -i blog0 -j DROP
			-A DOCKER-USER -d 169.254.169.254/32 -i wg0 -j DROP
			-A FORWARD -o shop0 -j DOCKER
			-A DOCKER-BRIDGE -o blog0 -j DOCKER
			-A FORWARD -o wg0 -j ACCEPT`,
		"a restricted range": `-A DOCKER-USER -d 192.0.2.8/29 -i br-+ -j DROP
			*-A DOCKER-USER -d 192.0.0.0/16 -i br-+ -j DROP`,
		"a twin for tasks": `-A DOCKER-USER -i br-+ -p tcp -m tcp --dport 25 -j DROP
			-A DOCKER-USER -i mv+ -p tcp -m tcp --dport 25 -j REJECT
			-A DOCKER-USER -s 10.255.0.0/16 -d 198.51.100.0/24 -j DROP`,
		"clients": `-A DOCKER-USER -s 203.0.113.7/32 -j DROP
			-A DOCKER-USER -s 172.31.0.0/16 -p tcp -m tcp --dport 5432 -j DROP
			-A DOCKER-USER -m set --match-set bad src -j DROP
			-A DOCKER-USER -m geoip --source-country CN -j DROP
			-A DOCKER-USER -d 172.18.0.9/32 -p tcp -m tcp --dport 8080 -j DROP
			-A DOCKER-USER -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN
			-A DOCKER-USER -i eth0 -j DROP`,
		"a rule behind ours": `-A DOCKER-USER -d 169.254.169.253/32 -j DROP
			-A DOCKER-USER -i mv+ -m comment --comment meshd -j ACCEPT
			*-A DOCKER-USER -d 169.254.169.254/32 -j DROP`,
		"a ban that hits tasks": `*-A DOCKER-USER -s 10.128.0.0/9 -j DROP`,
		"an exception that misses tasks": `*-A DOCKER-USER -i br-+ -j RETURN
			-A DOCKER-USER -m conntrack --ctstate NEW -j DROP`,
		"an exception for both": `-A DOCKER-USER -i br-+ -j RETURN
			-A DOCKER-USER -i mv+ -j RETURN
			-A DOCKER-USER -m conntrack --ctstate NEW -j DROP`,
		"responses only for bridges": `*-A DOCKER-USER -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN
			-A DOCKER-USER -i eth0 -j DROP`,
		"a chain for containers": `*-A DOCKER-USER -i br-+ -j egress
			-A egress -d 198.51.100.1/32 -j RETURN
			-A egress -j REJECT`,
		"between containers": `*-A DOCKER-USER -i br-a -o br-b -j DROP
			*-A DOCKER-USER -s 10.5.0.2/32 -d 10.5.0.3/32 -j DROP`,
		"ufw-docker": `-A DOCKER-USER -s 10.0.0.0/8 -j RETURN
			-A DOCKER-USER -s 172.16.0.0/12 -j RETURN
			-A DOCKER-USER -d 172.16.0.0/12 -p tcp -m tcp --tcp-flags FIN,SYN,RST,ACK SYN -j deny
			-A DOCKER-USER -d 10.0.0.0/8 -p udp -m udp --dport 0:32767 -j deny
			-A DOCKER-USER -j RETURN
			-A deny -m limit --limit 3/min -j LOG --log-prefix "-j RETURN"
			-A deny -j DROP`,
	} {
		finds(t, name, rules, Chain.DifferingForTasks)
	}
}

func FuzzDiffering(f *testing.F) {
	f.Add("-A DOCKER-USER ! -s 10.0.0.0/8 -p tcp --dport 1:2 -j a\n-A a -j DOCKER-USER\n-A a '' -j DROP", true)
	f.Fuzz(func(t *testing.T, text string, called bool) {
		c := Chain{Rules: RulesIn(text), Called: called}
		for _, rule := range append(c.Differing([]Port{{"tcp", 1, 3}}), c.DifferingForTasks()...) {
			if !strings.Contains(text, rule) {
				t.Errorf("%q is not one of the rules", rule)
			}
		}
	})
}
