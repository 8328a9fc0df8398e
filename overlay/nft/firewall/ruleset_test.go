package firewall

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestDefaults(t *testing.T) {
	for name, c := range map[string]struct {
		rules string
		want  string // the chain, and the number of the foreign rule that our rules precede
	}{
		"open":                   {"-P INPUT ACCEPT\n-A INPUT -s 192.0.2.1/32 -j DROP", ""},
		"policy":                 {"-P INPUT DROP\n-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT", "INPUT 1"},
		"last rule":              {"-P INPUT ACCEPT\n-A INPUT -i lo -j ACCEPT\n-A INPUT -j REJECT --reject-with icmp-host-prohibited", "INPUT 1"},
		"one device is denied":   {"-P INPUT ACCEPT\n-A INPUT -i eth1 -j DROP", ""},
		"everything is accepted": {"-P INPUT ACCEPT\n-A INPUT -j ACCEPT\n-A INPUT -j DROP", ""},
		"logs first":             {"-P INPUT DROP\n-A INPUT -s 192.0.2.1/32 -j DROP\n-A INPUT -m limit --limit 3/min -j LOG --log-prefix \"no: \"", "INPUT 1"},
		"chain for all packets":  {"-P INPUT ACCEPT\n-N zone\n-A INPUT -i eth0 -g zone\n-A zone -p tcp -m tcp --dport 22 -j ACCEPT\n-A zone -j DROP", "zone 1"},
		"chain for some packets": {"-P INPUT ACCEPT\n-N bad\n-A INPUT -s 192.0.2.1/32 -j bad\n-A bad -j LOG\n-A bad -j DROP", ""},
		"recursive chains":       {"-P INPUT DROP\n-N a\n-N b\n-A INPUT -j a\n-A a -j b\n-A b -j a", "INPUT 1"},
		"ufw": {`-P INPUT DROP
-N ufw-after-logging-input
-N ufw-before-input
-N ufw-logging-deny
-N ufw-not-local
-N ufw-reject-input
-N ufw-user-input
-A INPUT -j ufw-before-input
-A INPUT -j ufw-after-logging-input
-A INPUT -j ufw-reject-input
-A ufw-after-logging-input -m limit --limit 3/min --limit-burst 10 -j LOG --log-prefix "[UFW BLOCK] "
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -j ufw-not-local
-A ufw-before-input -j ufw-user-input
-A ufw-logging-deny -m conntrack --ctstate INVALID -m limit --limit 3/min --limit-burst 10 -j RETURN
-A ufw-logging-deny -m limit --limit 3/min --limit-burst 10 -j LOG --log-prefix "[UFW BLOCK] "
-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN
-A ufw-not-local -m limit --limit 3/min --limit-burst 10 -j ufw-logging-deny
-A ufw-not-local -j DROP
-A ufw-user-input -p tcp -m tcp --dport 8081 -j DROP`, "INPUT 1, ufw-not-local 1"},
		"our rules are ignored": {"-P INPUT DROP\n-A INPUT " + string(openingMarked) + " -m comment --comment meshd -j ACCEPT\n-A INPUT -s 192.0.2.1/32 -j DROP", "INPUT 1"},
	} {
		t.Run(name, func(t *testing.T) {
			rules, bases := parseLegacy(c.rules)
			found := map[string]int{}
			for name, base := range bases {
				rules.defaults(name, base.drops, found)
			}
			var got []string
			for _, chain := range slices.Sorted(maps.Keys(found)) {
				got = append(got, chain+" "+string(rune('0'+found[chain])))
			}
			if got := strings.Join(got, ", "); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}
