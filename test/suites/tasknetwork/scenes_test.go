package tasknetwork

import (
	"fmt"
	"slices"
	"strings"
)

// setting is a change of the hosts or of the containers. Its scripts run for each IP version, with the variables of world.apply.
type setting struct {
	name, do, undo string
	traits
}

// traits say what a scene offers to cases.
type traits struct {
	// denies is set if a client's call must fail where it does with the plain container. deniesNames says the same of lookups.
	denies, deniesNames bool
	// further and redirects are set if the first node has a further address, and rules that redirect ports.
	further, redirects bool
	// namesPorts is set if a rule in DOCKER-USER names the ports of containers.
	namesPorts bool
	// sparesOpen is set if a rule in DOCKER-USER denies only new connections.
	sparesOpen bool
	// knowsClient is set if the containers have rules or routes for the client's address.
	knowsClient bool
}

// inChain returns a setting that inserts rules at the beginning of a chain. table may be empty.
func inChain(name, table, chain string, t traits, rules ...string) setting {
	s := setting{name: name, traits: t}
	for _, rule := range slices.Backward(rules) {
		s.do += fmt.Sprintf("$iptables %s -I %s %s\n", table, chain, rule)
		s.undo += fmt.Sprintf("$iptables %s -D %s %s\n", table, chain, rule)
	}
	return s
}

const established = "-m conntrack --ctstate ESTABLISHED,RELATED"

// admitted begins a loop over the rules of a firewall that drops by default.
const admitted = `for rule in "-i lo" "` + established + `" "-p $icmp" "-p tcp --dport 6000:6299" "-p udp --dport 6000:6299"; do `

func hostSettings() []setting {
	denies := traits{denies: true}
	return []setting{
		{name: "nothing"},
		inChain("a ban in DOCKER-USER", "", "DOCKER-USER", denies, "-s $client -j DROP"),
		inChain("another client's ban", "", "DOCKER-USER", denies, "-s $further -j REJECT"),
		inChain("a list of clients in DOCKER-USER", "", "DOCKER-USER", traits{denies: true, sparesOpen: true},
			established+" -j RETURN", "-i eth0 ! -s $further -j DROP"),
		inChain("closed ports in DOCKER-USER", "", "DOCKER-USER", traits{denies: true, namesPorts: true},
			"-i eth0 -p tcp -m multiport --dports 6000,6100,6200 -j DROP"),
		inChain("closed published ports in DOCKER-USER", "", "DOCKER-USER", denies,
			"-i eth0 -p udp -m conntrack --ctorigdstport 6000 -j DROP", "-i eth0 -p udp -m conntrack --ctorigdstport 6100 -j DROP",
			"-i eth0 -p udp -m conntrack --ctorigdstport 6200 -j DROP"),
		{
			name: "a chain like fail2ban's", traits: denies,
			do: `$iptables -N f2b; $iptables -A f2b -j RETURN; $iptables -I f2b -s $client -j REJECT
				$iptables -I DOCKER-USER -p udp -m multiport --dports 6000:6299 -j f2b`,
			undo: "$iptables -D DOCKER-USER -p udp -m multiport --dports 6000:6299 -j f2b; $iptables -F f2b; $iptables -X f2b",
		},
		{
			name: "a firewall that drops by default, and admits the published ports",
			do:   admitted + `$iptables -A INPUT $rule -j ACCEPT; done; $iptables -P INPUT DROP`,
			undo: `$iptables -P INPUT ACCEPT; ` + admitted + `$iptables -D INPUT $rule -j ACCEPT; done`,
		},
		inChain("a firewall that admits new flows of one client", "", "INPUT", traits{}, established+" -j ACCEPT",
			"-s $client -m conntrack --ctstate NEW -j ACCEPT", "-i eth0 -p udp --dport 6000:6299 -j DROP"),
		{
			name: "redirected ports", traits: traits{redirects: true},
			do: `for base in 6000 6100 6200; do for i in 0 1 2 3 4 5; do
					echo "add element $ip own ports { $((base+i+1000)) : $((base+i)) }"; done; done |
				{ echo "table $ip own { map ports { type inet_service : inet_service; }
					chain in { type nat hook prerouting priority dstnat; meta l4proto { tcp, udp } fib daddr type local redirect to th dport map @ports; }
					chain out { type nat hook output priority -100; meta l4proto { tcp, udp } fib daddr type local redirect to th dport map @ports; }
				}"; cat; } | nft -f -`,
			undo: "nft delete table $ip own",
		},
		inChain("masquerading of all that leaves", "-t nat", "POSTROUTING", traits{}, "-o eth0 -j MASQUERADE"),
		{
			name: "a further address with its own routes", traits: traits{further: true},
			do: `[ $first = true ] || exit 0; ip address add $further dev eth0 $nodad
				ip $v route add default dev eth0 table 7; ip $v rule add from $further to $client lookup 7`,
			undo: `[ $first = true ] || exit 0; ip $v rule delete lookup 7; ip $v route flush table 7; ip address delete $further/$bits dev eth0`,
		},
		{
			name: "an exit node of Tailscale",
			do: `ip tuntap add exit$v mode tun; ip link set exit$v up; ip $v route add default dev exit$v table 52
				ip $v route add throw $link table 52; ip $v rule add priority 5270 lookup 52`,
			undo: "ip $v rule delete priority 5270; ip $v route flush table 52; ip link delete exit$v",
		},
	}
}

func containerSettings() []setting {
	return []setting{
		{name: "nothing"},
		{
			name: "its name server behind a VPN",
			do:   "[ $v = -6 ] || ip address add $nameserver/32 dev lo", undo: "[ $v = -6 ] || ip address delete $nameserver/32 dev lo",
		},
		inChain("a kill switch for names", "", "OUTPUT", traits{deniesNames: true},
			"! -o lo -p udp --dport 53 -j REJECT", "! -o lo -p tcp --dport 53 -j REJECT"),
		inChain("a firewall that admits eth0", "", "INPUT", traits{}, "-i lo -j ACCEPT", "-i eth0 -j ACCEPT", "-j DROP"),
		inChain("a ban of the client", "", "INPUT", traits{denies: true, knowsClient: true},
			established+" -j ACCEPT", "-s $client -j DROP"),
		{
			name: "masquerading on eth0, as in a VPN server", traits: traits{knowsClient: true},
			do: `[ $v = -4 ] || exit 0; ip address add 10.8.0.2/32 dev lo
				ip route add $client $(ip route show default | cut -d ' ' -f 2-5) src 10.8.0.2
				$iptables -t nat -A POSTROUTING -s 10.8.0.2 -o eth0 -j MASQUERADE`,
			undo: `[ $v = -4 ] || exit 0; ip route delete $client; ip address delete 10.8.0.2/32 dev lo
				$iptables -t nat -D POSTROUTING -s 10.8.0.2 -o eth0 -j MASQUERADE`,
		},
	}
}

func (a traits) and(b traits) traits {
	a.denies, a.deniesNames, a.knowsClient = a.denies || b.denies, b.deniesNames, b.knowsClient // the settings of containers have no others
	return a
}

// apply runs a script of a setting on some hosts.
func (w *world) apply(script string, hosts ...host) {
	versions := []string{
		"v=-4 ip=ip iptables='iptables -w' icmp=icmp bits=32 nodad=", "v=-6 ip=ip6 iptables='ip6tables -w' icmp=ipv6-icmp bits=128 nodad=nodad",
	}
	for i, h := range hosts {
		for v6, variables := range versions {
			link, _ := w.client.addrs[v6].Prefix([]int{24, 64}[v6])
			if strings.TrimSpace(script) != "" {
				h.sh(w.t, fmt.Sprintf("%s first=%t client=%s link=%s further=%s nameserver=%s\n%s",
					variables, i == 0, w.client.addrs[v6], link, w.labAddr(v6, furtherAddr), w.labAddr(v6, nameServer), script))
			}
		}
	}
}
