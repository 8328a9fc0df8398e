package firewall

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// Forwarding says what iptables' filter table does with forwarded packets by default.
type Forwarding int

// The cases.
const (
	// ForwardingOpen means that nothing is dropped by default.
	ForwardingOpen Forwarding = iota
	// ForwardingDropped means that everything is dropped that no rule accepts, and that there is no chain for
	// our rules.
	ForwardingDropped
	// ForwardingDocker is like ForwardingDropped, but there is Docker Engine's chain DOCKER-USER. The engine
	// calls it first, and leaves it to rules of others (docs.docker.com/engine/network/firewall-iptables).
	ForwardingDocker
)

const (
	filterTable  = "filter"
	forwardChain = "FORWARD"
	userChain    = "DOCKER-USER"
)

// ForwardingOf reads the tables of iptables-nft for one IP version.
func ForwardingOf(v6 bool) (Forwarding, error) {
	c := new(nftables.Conn)
	chains, err := c.ListChainsOfTableFamily(table.Family(v6))
	if err != nil {
		return 0, fmt.Errorf("nftables: list chains: %w", err)
	}
	var dropped, docker bool
	for _, ch := range chains {
		if ch.Table.Name != filterTable {
			continue
		}
		dropped = dropped || ch.Name == forwardChain && ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop
		docker = docker || ch.Name == userChain
	}
	switch {
	case !dropped:
		return ForwardingOpen, nil
	case docker:
		return ForwardingDocker, nil
	default:
		return ForwardingDropped, nil
	}
}

// Accepting says which of our rules are in DOCKER-USER.
type Accepting int

// The cases.
const (
	AcceptsNothing Accepting = iota
	AcceptsInPart
	// AcceptsAll are exactly the rules of PutAccept for a node with eBPF, in their order, and AcceptsForwarded
	// those for a node without.
	AcceptsAll
	AcceptsForwarded
)

// AcceptingOf reads our rules in DOCKER-USER.
func AcceptingOf(v6 bool) (Accepting, error) {
	c := new(nftables.Conn)
	rules, err := userRules(c, v6)
	if err != nil {
		return 0, err
	}
	have := slices.DeleteFunc(rules, func(r *nftables.Rule) bool { return !isOurs(r) })
	if len(have) == 0 {
		return AcceptsNothing, nil
	}
	for _, a := range []Accepting{AcceptsAll, AcceptsForwarded} {
		if slices.EqualFunc(have, acceptRules(v6, a), func(x, y *nftables.Rule) bool { return deviceKey(x) == deviceKey(y) }) {
			return a, nil
		}
	}
	return AcceptsInPart, nil
}

// PutAccept adds rules to DOCKER-USER that accept what our containers send, and the answers to it. With
// AcceptsForwarded they accept everything from and to our devices, since bridge.EdgeTable decides about it. The rules
// stand at the chain's end, before a RETURN that closes it, so that what the host's own rules deny before them
// stays denied. They replace our earlier rules, and leave those of others alone.
//
// The rules use only what iptables knows (its own conntrack match, not that of nftables). It refuses to work
// on a table with anything else in it.
func PutAccept(v6 bool, a Accepting) error {
	return changeUserChain(v6, func(c *nftables.Conn, others []*nftables.Rule) {
		last := closingReturn(others)
		for _, r := range acceptRules(v6, a) {
			if last != nil {
				r.Position = last.Handle
				c.InsertRule(r)
			} else {
				c.AddRule(r)
			}
		}
	})
}

// DeleteAccept removes our rules from DOCKER-USER. Missing rules are no error.
func DeleteAccept(v6 bool) error {
	return changeUserChain(v6, func(*nftables.Conn, []*nftables.Rule) {})
}

// changeUserChain removes our rules and calls add to create new ones, in one transaction. others are the rules
// of other programs.
func changeUserChain(v6 bool, add func(c *nftables.Conn, others []*nftables.Rule)) error {
	return table.Change("chain "+userChain, func(c *nftables.Conn) error {
		rules, err := userRules(c, v6)
		if err != nil {
			return err
		}
		var others []*nftables.Rule
		for _, r := range rules {
			if !isOurs(r) {
				others = append(others, r)
			} else if err := c.DelRule(r); err != nil {
				return fmt.Errorf("nftables: chain %s: %w", userChain, err)
			}
		}
		add(c, others)
		return nil
	})
}

// userRules lists the rules in DOCKER-USER. A missing chain has none.
func userRules(c *nftables.Conn, v6 bool) ([]*nftables.Rule, error) {
	chains, err := c.ListChainsOfTableFamily(table.Family(v6))
	if err != nil {
		return nil, fmt.Errorf("nftables: list chains: %w", err)
	}
	for _, ch := range chains {
		if ch.Table.Name != filterTable || ch.Name != userChain {
			continue
		}
		rules, err := c.GetRules(ch.Table, ch)
		if err != nil {
			return nil, fmt.Errorf("nftables: rules of %s: %w", userChain, err)
		}
		return rules, nil
	}
	return nil, nil
}

// deviceKey returns which device's name a rule matches, or zero for none.
func deviceKey(r *nftables.Rule) expr.MetaKey {
	for _, e := range r.Exprs {
		if m, ok := e.(*expr.Meta); ok {
			return m.Key
		}
	}
	return 0
}

// closingReturn returns the last rule if it is a RETURN without conditions, or nil.
func closingReturn(rules []*nftables.Rule) *nftables.Rule {
	if len(rules) == 0 {
		return nil
	}
	last := rules[len(rules)-1]
	returns := false
	for _, e := range last.Exprs {
		switch e := e.(type) {
		case *expr.Counter:
		case *expr.Verdict:
			returns = e.Kind == expr.VerdictReturn
		default:
			return nil
		}
	}
	if !returns {
		return nil
	}
	return last
}

// acceptRules returns these rules for AcceptsAll:
//
//	-i mv+ -j ACCEPT
//	-o mv+ -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
//
// and these for AcceptsForwarded:
//
//	-i mv+ -j ACCEPT
//	-o mv+ -j ACCEPT
//	-i mesh+ -j ACCEPT
//	-o mesh+ -j ACCEPT
func acceptRules(v6 bool, a Accepting) (out []*nftables.Rule) {
	if a == AcceptsForwarded {
		for _, devices := range []string{rule.HostDevices, rule.OwnDevice} {
			out = append(out, acceptRule(v6, expr.MetaKeyIIFNAME, devices), acceptRule(v6, expr.MetaKeyOIFNAME, devices))
		}
		return out
	}
	const established, related = 1 << 1, 1 << 2 // XT_CONNTRACK_STATE_BIT of ip_conntrack_info
	answers := &xt.ConntrackMtinfo3{ConntrackMtinfo2: xt.ConntrackMtinfo2{
		ConntrackMtinfoBase: xt.ConntrackMtinfoBase{MatchFlags: uint16(xt.ConntrackState)},
		StateMask:           established | related,
	}}
	return []*nftables.Rule{
		acceptRule(v6, expr.MetaKeyIIFNAME, rule.HostDevices),
		acceptRule(v6, expr.MetaKeyOIFNAME, rule.HostDevices, &expr.Match{Name: "conntrack", Rev: 3, Info: answers}),
	}
}

func acceptRule(v6 bool, device expr.MetaKey, name string, conditions ...expr.Any) *nftables.Rule {
	t := &nftables.Table{Name: filterTable, Family: table.Family(v6)}
	comment := xt.Comment(table.Prefix)
	exprs := []expr.Any{
		&expr.Meta{Key: device, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte(name)},
	}
	exprs = append(exprs, conditions...)
	exprs = append(exprs,
		&expr.Match{Name: "comment", Info: &comment},
		&expr.Counter{},
		&expr.Verdict{Kind: expr.VerdictAccept})
	return &nftables.Rule{Table: t, Chain: &nftables.Chain{Name: userChain, Table: t}, Exprs: exprs}
}
