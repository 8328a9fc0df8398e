package firewall

import (
	"slices"
	"testing"
)

func TestDenials(t *testing.T) {
	f := newFirewall(t, false)
	f.tables("-P FORWARD DROP")
	f.tables("-N DOCKER-USER")
	f.tables("-N DOCKER")
	f.tables("-A DOCKER -i eth0 -j DROP")
	f.tables("-A FORWARD -j DOCKER")
	f.sh("nft", `table inet strict {
		chain local { type filter hook input priority -5; tcp dport 22 accept; jump more; }
		chain more { udp dport 53 drop; }
		chain through { type filter hook forward priority -5; iifname "mv*" reject; }
		chain out { type filter hook output priority -5; tcp dport 25 drop; }
		chain unused { drop; }
	}`)
	f.sh("nft", "table ip shut { chain in { type filter hook input priority 0; policy drop; }; }")
	found, err := Denials()
	input, forwarded := found[PassesMarked], found[PassesForwarded]
	if want := []string{"inet strict out"}; !slices.Equal(found[PassesSent], want) {
		t.Errorf("output: %q, want %q", found[PassesSent], want)
	}
	if want := []string{"inet strict more", "ip shut in"}; err != nil || !slices.Equal(input, want) {
		t.Errorf("input: %q, %v; want %q", input, err, want)
	}
	if want := []string{"inet strict through"}; !slices.Equal(forwarded, want) {
		t.Errorf("forwarded: %q, want %q", forwarded, want)
	}
}
