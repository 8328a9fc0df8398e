package nft

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// wantedTable is the content of a table that is updated in place. While a table is replaced, a packet can pass the hooks of the new one
// before the commit, and those of the old one after it, and so meet no rule at all.
type wantedTable struct {
	*nftables.Table
	chains map[string]*wantedChain
	sets   map[string]*wantedSet
}

type wantedChain struct {
	nftables.Chain
	rules [][]expr.Any
	// comment is the digest of the rules, or nil before it is needed. Each rule has it.
	comment []byte
}

type wantedSet struct {
	nftables.Set
	// elements maps keys to values, which in a verdict map are the chains to jump to. Dynamic sets keep what the kernel has added.
	elements map[string]string
}

func newWantedTable(t *nftables.Table) *wantedTable {
	return &wantedTable{t, map[string]*wantedChain{}, map[string]*wantedSet{}}
}

func (t *wantedTable) addChain(name string) *wantedChain {
	t.chains[name] = &wantedChain{Chain: nftables.Chain{Table: t.Table, Name: name}}
	return t.chains[name]
}

func (t *wantedTable) addHook(name string, hook *nftables.ChainHook, priority nftables.ChainPriority) *wantedChain {
	c := t.addChain(name)
	c.Type, c.Hooknum, c.Priority, c.Policy = nftables.ChainTypeFilter, hook, &priority, new(nftables.ChainPolicyAccept)
	return c
}

func (t *wantedTable) addSet(s nftables.Set) {
	s.Table, s.ID = t.Table, uint32(len(t.sets)+1) // the library would take the ID from a global variable, without a lock
	t.sets[s.Name] = &wantedSet{s, map[string]string{}}
}

func (c *wantedChain) add(parts ...[]expr.Any) { c.rules = append(c.rules, slices.Concat(parts...)) }

func (c *wantedChain) digest() []byte {
	if c.comment == nil {
		h := sha256.New()
		for _, e := range slices.Concat(c.rules...) {
			b, _ := expr.Marshal(byte(c.Table.Family), e) // AddRule reports the same error
			h.Write(b)
		}
		c.comment = userdata.AppendString(nil, userdata.TypeComment, fmt.Sprintf("%.12x", h.Sum(nil)))
	}
	return c.comment
}

// maxRounds is how often apply tries to update a table in place.
const maxRounds = 4

// apply updates the table until it finds no difference, since the kernel may omit objects from a list while it changes or resizes something.
// It replaces a table that cannot be updated, such as that of another version.
//
// If last is not nil, apply trusts that sets still have its elements. Reading them takes most of the time.
func (t *wantedTable) apply(last *wantedTable) error {
	if last != nil {
		if _, err := t.update(last.sets); err == nil {
			return nil
		}
	}
	for range maxRounds {
		if changed, err := t.update(nil); err == nil && !changed {
			return nil
		}
	}
	return change("table "+t.Name, func(c *nftables.Conn) error {
		c.DelTable(c.AddTable(t.Table))
		_, err := t.write(c, heldTable{})
		return err
	})
}

func (t *wantedTable) update(known map[string]*wantedSet) (changed bool, err error) {
	held, err := t.read(known)
	if err != nil {
		return false, err
	}
	err = change("table "+t.Name, func(c *nftables.Conn) error {
		changed, err = t.write(c, held)
		return err
	})
	return changed, err
}

// write adds the differences to a transaction. Objects are added before others refer to them, and deleted afterwards.
func (t *wantedTable) write(c *nftables.Conn, held heldTable) (changed bool, err error) {
	if !held.active {
		c.AddTable(t.Table)
	}
	stale := slices.DeleteFunc(slices.Collect(maps.Values(t.chains)), held.has)
	for _, ch := range stale {
		c.FlushChain(c.AddChain(&ch.Chain))
	}
	for name, s := range t.sets {
		differs, err := s.write(c, held.sets[name])
		if err != nil {
			return false, err
		}
		changed = changed || differs
	}
	for _, ch := range stale {
		for _, exprs := range ch.rules {
			c.AddRule(&nftables.Rule{Table: t.Table, Chain: &ch.Chain, Exprs: exprs, UserData: ch.digest()})
		}
	}
	return t.prune(c, held) || changed || len(stale) > 0 || !held.active, nil
}

// prune deletes the chains and sets that are not wanted.
func (t *wantedTable) prune(c *nftables.Conn, held heldTable) (changed bool) {
	for name := range held.chains {
		if t.chains[name] == nil {
			c.DelChain(&nftables.Chain{Table: t.Table, Name: name})
			changed = true
		}
	}
	for name := range held.sets {
		if t.sets[name] == nil {
			c.DelSet(&nftables.Set{Table: t.Table, Name: name})
			changed = true
		}
	}
	return changed
}

// write adds the differences to a transaction. held is nil if the set does not exist.
func (s *wantedSet) write(c *nftables.Conn, held map[string]string) (changed bool, err error) {
	if held == nil {
		err = c.AddSet(&s.Set, nil)
	}
	var gone, added []nftables.SetElement
	for key, was := range held {
		if value, ok := s.elements[key]; !ok || value != was {
			gone = append(gone, nftables.SetElement{Key: []byte(key)})
		}
	}
	for key, value := range s.elements {
		if was, ok := held[key]; !ok || value != was {
			added = append(added, s.element(key, value))
		}
	}
	return held == nil || len(gone)+len(added) > 0, errors.Join(err, s.inParts(c.SetDeleteElements, gone), s.inParts(c.SetAddElements, added))
}

func (s *wantedSet) element(key, value string) nftables.SetElement {
	if s.DataType == nftables.TypeVerdict {
		return nftables.SetElement{Key: []byte(key), VerdictData: &expr.Verdict{Kind: expr.VerdictJump, Chain: value}}
	}
	return nftables.SetElement{Key: []byte(key), Val: []byte(value)}
}

// inParts calls do with as many elements as fit into an attribute, whose length is a 16-bit number.
func (s *wantedSet) inParts(do func(*nftables.Set, []nftables.SetElement) error, list []nftables.SetElement) error {
	for part := range slices.Chunk(list, 400) {
		if err := do(&s.Set, part); err != nil {
			return fmt.Errorf("nftables: set %s: %w", s.Name, err)
		}
	}
	return nil
}

// heldTable is what the kernel has of a wantedTable.
type heldTable struct {
	// active says that the table exists and is not dormant.
	active bool
	// chains have the comments of their rules.
	chains map[string][][]byte
	sets   map[string]map[string]string
}

func (h heldTable) has(c *wantedChain) bool {
	comments, ok := h.chains[c.Name]
	return ok && len(comments) == len(c.rules) && !slices.ContainsFunc(comments, func(b []byte) bool { return !bytes.Equal(b, c.digest()) })
}

func (t *wantedTable) read(known map[string]*wantedSet) (heldTable, error) {
	c, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return heldTable{}, err
	}
	defer func() { _ = c.CloseLasting() }()
	found, err := find(c, t.Name, t.Family)
	if found == nil {
		return heldTable{}, err
	}
	held := heldTable{found.Flags == 0, map[string][][]byte{}, map[string]map[string]string{}}
	err = errors.Join(
		t.list(unix.NFT_MSG_GETCHAIN, func(a attributes) { held.chains[a.text(unix.NFTA_CHAIN_NAME)] = nil }),
		t.list(unix.NFT_MSG_GETRULE, func(a attributes) {
			name := a.text(unix.NFTA_RULE_CHAIN)
			held.chains[name] = append(held.chains[name], a[unix.NFTA_RULE_USERDATA])
		}),
		t.list(unix.NFT_MSG_GETSET, func(a attributes) { held.sets[a.text(unix.NFTA_SET_NAME)] = map[string]string{} }))
	for name, elements := range held.sets {
		if s := known[name]; s != nil {
			held.sets[name] = s.elements
		} else if s := t.sets[name]; s != nil && !s.Dynamic {
			err = errors.Join(err, s.read(c, elements))
		}
	}
	return held, err
}

func (s *wantedSet) read(c *nftables.Conn, into map[string]string) error {
	list, err := c.GetSetElements(&s.Set)
	for _, e := range list {
		value := string(e.Val)
		if s.DataType == nftables.TypeVerdict {
			value = attributesOf(e.Val).text(unix.NFTA_VERDICT_CHAIN)
		}
		into[string(e.Key)] = value
	}
	return err
}

// list visits the table's chains, rules or sets. The library would need a request for the rules of each chain.
func (t *wantedTable) list(request netlink.HeaderType, visit func(attributes)) error {
	const header, tableName = 4, unix.NFTA_RULE_TABLE // struct nfgenmsg; chains and sets have the same attribute
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	filter, err := netlink.MarshalAttributes([]netlink.Attribute{{Type: tableName, Data: []byte(t.Name + "\x00")}})
	if err != nil {
		return err
	}
	answers, err := c.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | request, Flags: netlink.Request | netlink.Dump},
		Data:   append([]byte{byte(t.Family), unix.NFNETLINK_V0, 0, 0}, filter...),
	})
	for _, m := range answers {
		if a := attributesOf(m.Data[min(header, len(m.Data)):]); a.text(tableName) == t.Name {
			visit(a)
		}
	}
	return err
}

// attributes are those of a netlink message, by type.
type attributes map[uint16][]byte

func attributesOf(b []byte) attributes {
	out := attributes{}
	list, _ := netlink.UnmarshalAttributes(b) // an unreadable object differs from the wanted one
	for _, a := range list {
		out[a.Type] = a.Data
	}
	return out
}

func (a attributes) text(kind uint16) string { return string(bytes.TrimRight(a[kind], "\x00")) }
