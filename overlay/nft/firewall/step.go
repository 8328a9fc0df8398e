package firewall

import (
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"github.com/meshd/meshd/overlay/nft/table"
)

// stepOf summarises a rule of nftables.
func stepOf(r *nftables.Rule) (s step) {
	s.handle, s.callsUser = r.Handle, hasComment(r, callComment)
	device := expr.MetaKey(0) // that the next comparison refers to
	var names []string
	for _, e := range r.Exprs {
		loaded := device
		device = 0
		switch e := e.(type) {
		case *expr.Counter, *expr.Log:
		case *expr.Meta:
			switch e.Key {
			case expr.MetaKeyIIFNAME, expr.MetaKeyOIFNAME, expr.MetaKeyIIF, expr.MetaKeyOIF:
				device, s.byDevice = e.Key, true
			default:
				s.some = true
			}
		case *expr.Cmp:
			if loaded == expr.MetaKeyIIFNAME {
				names = append(names, "-i "+string(e.Data))
			} else if loaded == expr.MetaKeyOIFNAME {
				names = append(names, "-o "+string(e.Data))
			}
		case *expr.Match:
			s.some = s.some || e.Name != "comment"
		case *expr.Target:
			s.verdict = targetVerdict(e.Name)
		case *expr.Reject:
			s.verdict = refuses
		case *expr.Verdict:
			s.verdict, s.calls = verdictOf(e)
		default:
			s.some = true
		}
	}
	if !isOurs(r) {
		return s
	}
	if s.ours = openingMarked; len(names) == 1 {
		s.ours = openingRule(names[0] + "+")
	}
	return s
}

func verdictOf(v *expr.Verdict) (verdict, string) {
	switch v.Kind {
	case expr.VerdictDrop:
		return refuses, ""
	case expr.VerdictJump, expr.VerdictGoto:
		return calls, v.Chain
	case expr.VerdictReturn:
		return returns, ""
	case expr.VerdictContinue, expr.VerdictBreak:
		return passesOn, ""
	default:
		return accepts, "" // also a queue, where a program decides
	}
}

func isOurs(r *nftables.Rule) bool { return hasComment(r, table.Prefix) }

// hasComment reports whether a rule has a comment: as iptables' match, or as nftables' own, which other versions
// of iptables turn it into when they save and restore rules.
func hasComment(r *nftables.Rule, comment string) bool {
	if table.CommentIn(r.UserData) == comment {
		return true
	}
	for _, e := range r.Exprs {
		if m, ok := e.(*expr.Match); ok {
			if text, ok := m.Info.(*xt.Comment); ok && string(*text) == comment {
				return true
			}
		}
	}
	return false
}

func isOurTable(t *nftables.Table) bool { return t != nil && strings.HasPrefix(t.Name, table.Prefix) }
