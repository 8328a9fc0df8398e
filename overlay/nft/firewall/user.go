package firewall

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// This file lets DOCKER-USER decide about published ports, as it does under Docker. A rule in INPUT calls that chain for the packets of
// admit.go. So the kernel itself evaluates the user's rules, with all their extensions, and a new ban applies at once. Package userchain
// finds the rules that mean something else there. iptables cannot match a priority, so UserTable gives the packets a mark for a while.

// UserTable has the rules that mark the packets.
const UserTable = "meshd_user"

const (
	inputChain = "INPUT"
	// userMark lacks a bit of openMark, with which a packet would pass a firewall that denies by default. bothMarks has the bits of both.
	userMark  = 0x4e000000
	bothMarks = userMark | openMark
	// callComment identifies our rule in INPUT.
	callComment = "meshd-user-chain"
	// formerCallComment is that of releases up to 0.7. Their rule returns at each boot if a user has saved it with iptables-save.
	formerCallComment = "meshd-published"
	// userComment changes whenever the rules of UserTable do, so that those of another version are replaced.
	userComment = "DOCKER-USER, 2"
)

// PutUserMarks replaces the rules of UserTable.
func PutUserMarks() error { return trySocket(putUserMarks) }

func putUserMarks(socket []expr.Any) error {
	return putMarks(UserTable, userComment, func(w *marksWriter) error {
		mark := w.base(markIn, nftables.ChainHookInput, beforeFilters)
		w.add(mark, toAdmit(), rule.Direction(rule.Reply), socket, rule.Accept())
		w.add(mark, toAdmit(), setBits(userMark, userMark))
		unmark := w.base(unmarkIn, nftables.ChainHookInput, last-2)
		w.add(unmark, toAdmit(), rule.MarkIs(userMark, expr.CmpOpEq, userMark), setBits(bothMarks, 0))
		return nil
	})
}

// DeleteUserMarks removes UserTable. A missing table is no error.
func DeleteUserMarks() error { return table.Delete(UserTable, table.INet) }

// MarksForUser reports whether UserTable is as PutUserMarks creates it.
func MarksForUser() (bool, error) {
	comment, rules, _, err := readMarks(UserTable)
	return comment == userComment && rules == 3, err
}

// inspectUserChain adds what the filter table of iptables has to do with DOCKER-USER.
func (f Defaults) inspectUserChain(rules ruleset, input Opening) {
	if slices.ContainsFunc(rules[userChain], func(s step) bool { return s.verdict == refuses || s.verdict == calls }) {
		f.Deciding[input] = true
	}
	if at := slices.IndexFunc(rules[inputChain], func(s step) bool { return s.callsUser }); at >= 0 {
		f.Calling[input] = !slices.ContainsFunc(rules[inputChain][:at], func(s step) bool { return rules.mayAccept(s, len(rules)) })
	}
}

// mayAccept reports whether a rule accepts any packet. depth limits the recursion.
func (r ruleset) mayAccept(s step, depth int) bool {
	if s.verdict != calls || depth == 0 {
		return s.verdict == accepts
	}
	return slices.ContainsFunc(r[s.calls], func(inner step) bool { return r.mayAccept(inner, depth-1) })
}

// PutCall makes our rule the first of a chain INPUT, in one transaction.
func PutCall(input Opening) error { return changeCall(input, "-I "+callRule()) }

// DeleteCall removes our rule from a chain INPUT. A missing rule is no error.
func DeleteCall(input Opening) error { return changeCall(input, "") }

func callRule() string {
	return fmt.Sprintf("%s -m mark --mark %#x/%#[2]x -m comment --comment %s -j %s\n", inputChain, userMark, callComment, userChain)
}

// changeCall uses the host's iptables. Its variant for nftables creates INPUT only on demand, and refuses a table that differs
// from its own.
func changeCall(input Opening, insert string) error {
	tool := toolFor(input)
	rules, err := tool.run("-S", inputChain)
	if err != nil {
		return err
	}
	var remove strings.Builder
	for line := range strings.Lines(rules) {
		if strings.Contains(line, callComment) || strings.Contains(line, formerCallComment) {
			remove.WriteString("-D" + strings.TrimPrefix(line, "-A"))
		}
	}
	return tool.restore("*filter\n" + remove.String() + insert + "COMMIT\n")
}

// UserRules visits what "iptables -S" prints for each filter table in which DOCKER-USER may deny packets, and whether INPUT calls it.
func UserRules(visit func(called bool, rules string)) error {
	found, err := Read()
	if err != nil {
		return err
	}
	for input := range found.Deciding {
		rules, err := toolFor(input).run("-S")
		if err != nil {
			return err
		}
		visit(found.Calling[input], rules)
	}
	return nil
}
