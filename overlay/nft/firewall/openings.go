package firewall

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/google/nftables/xt"

	"github.com/meshd/meshd/overlay/nft/table"
)

// Read reads the rules of other programs. It omits DOCKER-USER where PutAccept takes care of it.
func Read() (Defaults, error) {
	f := Defaults{Closed: map[Opening]Passes{}, Held: map[Opening]Passes{}, Owned: map[Opening]Passes{}}
	f.Deciding, f.Calling = map[Opening]bool{}, map[Opening]bool{}
	c := new(nftables.Conn)
	chains, err := c.ListChains()
	if err != nil {
		return f, fmt.Errorf("nftables: list chains: %w", err)
	}
	tables, err := c.ListTables()
	if err != nil {
		return f, fmt.Errorf("nftables: list tables: %w", err)
	}
	for _, t := range foreignTables(chains) {
		owned := slices.ContainsFunc(tables, func(o *nftables.Table) bool {
			return o.Family == t.Family && o.Name == t.Name && isOwned(o)
		})
		if err := f.add(c, t, owned); err != nil {
			return f, err
		}
	}
	return f, f.addLegacy()
}

// foreignTable is a table of another program with a chain that decides about packets to, from or through the node.
type foreignTable struct {
	*nftables.Table
	chains []*nftables.Chain
}

func foreignTables(chains []*nftables.Chain) (out []foreignTable) {
	type key struct {
		family nftables.TableFamily
		name   string
	}
	tables, deciding := map[key]*foreignTable{}, map[key]bool{}
	for _, ch := range chains {
		if _, ok := familyNames()[ch.Table.Family]; !ok || isOurTable(ch.Table) {
			continue
		}
		k := key{ch.Table.Family, ch.Table.Name}
		if tables[k] == nil {
			tables[k] = &foreignTable{Table: ch.Table}
		}
		tables[k].chains = append(tables[k].chains, ch)
		deciding[k] = deciding[k] || decides(ch) != 0
	}
	for k, t := range tables {
		if deciding[k] {
			out = append(out, *t)
		}
	}
	slices.SortFunc(out, func(a, b foreignTable) int {
		return cmp.Or(cmp.Compare(a.Family, b.Family), strings.Compare(a.Name, b.Name))
	})
	return out
}

// decides returns which of the packets that we need a base chain decides about.
func decides(ch *nftables.Chain) Passes {
	switch {
	case ch.Hooknum == nil || ch.Type != nftables.ChainTypeFilter:
	case *ch.Hooknum == *nftables.ChainHookInput:
		return PassesMarked
	case *ch.Hooknum == *nftables.ChainHookForward:
		return PassesForwarded
	case *ch.Hooknum == *nftables.ChainHookOutput:
		return PassesSent
	}
	return 0
}

func (f Defaults) add(c *nftables.Conn, t foreignTable, owned bool) error {
	rules, err := t.read(c)
	if err != nil {
		return err
	}
	bases := t.bases()
	if t.hasUserChain(bases) && !returnsEarly(rules[userChain]) {
		delete(bases, forwardChain)
	}
	if t.Name == filterTable && t.Family != table.INet {
		f.inspectUserChain(rules, t.opening(inputChain))
	}
	delete(rules, userChain) // PutAccept's
	f.inspect(rules, bases, owned, t.opening)
	return nil
}

// returnsEarly reports whether packets may leave DOCKER-USER before the rules of PutAccept, which only a closing RETURN follows.
func returnsEarly(chain []step) bool {
	i := slices.IndexFunc(chain, func(s step) bool { return s.verdict == returns })
	return i >= 0 && (i < len(chain)-1 || chain[i].some || chain[i].byDevice)
}

func (t foreignTable) opening(chain string) Opening {
	return Opening{Family: t.Family, Table: t.Name, Chain: chain}
}

// read returns a summary of the table's rules.
func (t foreignTable) read(c *nftables.Conn) (ruleset, error) { return t.readWith(c, stepOf) }

func (t foreignTable) readWith(c *nftables.Conn, summarise func(*nftables.Rule) step) (ruleset, error) {
	rules := ruleset{}
	for _, ch := range t.chains {
		all, err := c.GetRules(ch.Table, ch)
		if err != nil {
			return nil, fmt.Errorf("nftables: rules of %s: %w", ch.Name, err)
		}
		steps := make([]step, len(all))
		for i, r := range all {
			steps[i] = summarise(r)
		}
		rules[ch.Name] = steps
	}
	return rules, nil
}

// isOwned reports whether only the program that created a table may change it. The library returns the flags
// in network byte order.
func isOwned(t *nftables.Table) bool {
	const owner = 2 // NFT_TABLE_F_OWNER of linux/netfilter/nf_tables.h
	return binary.BigEndian.Uint32(binary.NativeEndian.AppendUint32(nil, t.Flags))&owner != 0
}

// hasUserChain reports whether the table has iptables' chain FORWARD, and DOCKER-USER for the rules of
// PutAccept.
func (t foreignTable) hasUserChain(bases map[string]baseChain) bool {
	return t.Name == filterTable && bases[forwardChain].drops &&
		slices.ContainsFunc(t.chains, func(ch *nftables.Chain) bool { return ch.Name == userChain })
}

// bases returns the base chains that decide about packets that we need, by name.
func (t foreignTable) bases() map[string]baseChain {
	out := map[string]baseChain{}
	for _, ch := range t.chains {
		if p := decides(ch); p != 0 {
			out[ch.Name] = baseChain{p, ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop}
		}
	}
	return out
}

// PutOpening adds rules to a chain of another program that accept packets which the chain drops by default.
// They come after the chain's other rules, so that what those deny stays denied. Earlier rules of ours are replaced.
func PutOpening(o Opening, p Passes) error {
	if o.Tool != "" {
		return putLegacy(o, p)
	}
	return table.Change(o.String(), func(c *nftables.Conn) error {
		chains, err := c.ListChainsOfTableFamily(o.Family)
		if err != nil {
			return fmt.Errorf("nftables: list chains: %w", err)
		}
		for _, t := range foreignTables(chains) {
			if t.Name == o.Table {
				return t.open(c, o.Chain, p)
			}
		}
		return nil // the table no longer exists
	})
}

// DeleteOpening removes our rules from a chain of another program. Missing rules are no error.
func DeleteOpening(o Opening) error { return PutOpening(o, 0) }

// open replaces our rules in a chain.
func (t foreignTable) open(c *nftables.Conn, chain string, p Passes) error {
	rules, err := t.read(c)
	if err != nil {
		return err
	}
	for _, s := range rules[chain] {
		if s.ours == "" {
			continue
		}
		if err := c.DelRule(&nftables.Rule{Table: t.Table, Chain: &nftables.Chain{Name: chain, Table: t.Table}, Handle: s.handle}); err != nil {
			return fmt.Errorf("nftables: chain %s: %w", chain, err)
		}
	}
	n, drops := rules.dropsAt(chain, t.bases())
	if p == 0 || !drops {
		return nil
	}
	others := rules.others(chain)
	for _, want := range p.rules() {
		r := t.rule(chain, want)
		if n < len(others) {
			r.Position = others[n].handle
			c.InsertRule(r)
		} else {
			c.AddRule(r)
		}
	}
	return nil
}

// rule creates one of our rules. In tables of iptables-nft it uses only what iptables knows, since that
// refuses to work on a table with anything else in it.
func (t foreignTable) rule(chain string, want openingRule) *nftables.Rule {
	r := &nftables.Rule{Table: t.Table, Chain: &nftables.Chain{Name: chain, Table: t.Table}}
	iptables := slices.ContainsFunc(t.chains, func(ch *nftables.Chain) bool { return ch.Hooknum != nil && ch.Name == strings.ToUpper(ch.Name) })
	switch key, device := want.device(); {
	case device != "":
		r.Exprs = []expr.Any{
			&expr.Meta{Key: key, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte(device)},
		}
	case iptables:
		r.Exprs = []expr.Any{markMatch()}
	default:
		r.Exprs = marked()
	}
	if iptables {
		comment := xt.Comment(table.Prefix)
		r.Exprs = append(r.Exprs, &expr.Match{Name: "comment", Info: &comment})
	} else {
		r.UserData = userdata.AppendString(nil, userdata.TypeComment, table.Prefix)
	}
	r.Exprs = append(r.Exprs, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept})
	return r
}

// markMatch matches our mark with iptables' own extension, since versions before 1.8.8 know no other.
func markMatch() expr.Any {
	info := make(xt.Unknown, 0, 12) // struct xt_mark_mtinfo1 of linux/netfilter/xt_mark.h
	info = binary.NativeEndian.AppendUint32(info, openMark)
	info = binary.NativeEndian.AppendUint32(info, openMark)
	info = append(info, 0, 0, 0, 0)
	return &expr.Match{Name: "mark", Rev: 1, Info: &info}
}
