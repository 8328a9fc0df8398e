package firewall

import (
	"strings"

	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// Passes says which packets a chain should accept.
type Passes uint8

// The kinds.
const (
	// PassesMarked are packets for the node that OpenTable marks.
	PassesMarked Passes = 1 << iota
	// PassesForwarded are packets from or to containers.
	PassesForwarded
	// PassesSent are packets from the node that OpenTable marks.
	PassesSent
)

// openingRule is one of our rules in chains of others, in the syntax of iptables.
type openingRule string

const openingMarked openingRule = "-m mark --mark 0x4d000000/0x4d000000"

func openingDevice(option, prefix string) openingRule {
	return openingRule(option + " " + prefix + "+")
}

// rules returns the rules that a chain needs.
func (p Passes) rules() (out []openingRule) {
	if p&(PassesMarked|PassesSent) != 0 {
		out = append(out, openingMarked)
	}
	if p&PassesForwarded != 0 {
		for _, prefix := range []string{rule.HostDevices, rule.OwnDevice} {
			out = append(out, openingDevice("-i", prefix), openingDevice("-o", prefix))
		}
	}
	return out
}

// device returns which device a rule matches, and the prefix of its name, or zero for a rule without a device.
func (o openingRule) device() (expr.MetaKey, string) {
	option, prefix, _ := strings.Cut(strings.TrimSuffix(string(o), "+"), " ")
	switch option {
	case "-i":
		return expr.MetaKeyIIFNAME, prefix
	case "-o":
		return expr.MetaKeyOIFNAME, prefix
	}
	return 0, ""
}

// args returns the rule as arguments of the program.
func (o openingRule) args() []string {
	return append(strings.Fields(string(o)), "-m", "comment", "--comment", table.Prefix, "-j", "ACCEPT")
}
