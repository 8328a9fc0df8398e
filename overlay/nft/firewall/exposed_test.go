package firewall

import (
	"strings"
	"testing"
)

func (f *firewall) opensToAll(rules string, want bool) {
	f.t.Helper()
	if got, err := OpenToAll(f.v6, 4789); err != nil || got != want {
		f.t.Errorf("%q: open %t (%v), want %t", rules, got, err, want)
	}
}

func TestOpenToAllWithIptables(t *testing.T) {
	eachVariant(t, func(f *firewall) {
		nodes := map[bool]string{false: "10.0.0.0/8", true: "fd00::/8"}[f.v6]
		for rules, want := range map[string]bool{
			"-P INPUT ACCEPT": true,
			"-P INPUT DROP":   false,
			"-P INPUT DROP; -A INPUT -p udp --dport 4789 -j ACCEPT":                           true,
			"-P INPUT DROP; -A INPUT -p udp --dport 53 -j ACCEPT":                             false,
			"-P INPUT DROP; -A INPUT -p udp -m multiport --dports 7946,4789 -j ACCEPT":        true,
			"-P INPUT DROP; -A INPUT -s " + nodes + " -p udp --dport 4789 -j ACCEPT":          false,
			"-P INPUT DROP; -A INPUT -i wg0 -p udp --dport 4789 -j ACCEPT":                    false,
			"-P INPUT ACCEPT; -A INPUT ! -s " + nodes + " -p udp --dport 4789 -j DROP":        false,
			"-P INPUT ACCEPT; -A INPUT -p tcp --dport 22 -j DROP; -A FORWARD -j DROP":         true,
			"-P INPUT ACCEPT; -A INPUT -p tcp --dport 22 -j ACCEPT; -A INPUT -i eth0 -j DROP": false,
		} {
			f.tables("-F")
			for rule := range strings.SplitSeq(rules, ";") {
				f.tables(rule)
			}
			f.openAll()
			f.opensToAll(rules, want)
		}
	})
}

func TestOpenToAllWithNftables(t *testing.T) {
	f := newFirewall(t, false)
	for rule, want := range map[string]bool{
		"udp dport 4789 ct state { new, untracked } accept": true,
		"udp dport { 4789, 7946 } accept":                   true,
		"udp dport { 53, 7946 } accept":                     false,
		"ip saddr 10.0.0.0/8 udp dport 4789 accept":         false,
	} {
		f.sh("nft", "flush ruleset; table inet own { chain zone { "+rule+"; }; chain input { type filter hook input priority 0; jump zone; reject; }; }")
		f.opensToAll(rule, want)
	}
}
