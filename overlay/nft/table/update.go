package table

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

	"github.com/meshd/meshd/internal/nftset"
)

// Wanted is the content of a table that is updated in place. While a table is replaced, a packet can pass the hooks of the new one
// before the commit, and those of the old one after it, and so meet no rule at all.
type Wanted struct {
	*nftables.Table
	Chains map[string]*Chain
	Sets   map[string]*Set
}

// Chain is a chain of a Wanted table.
type Chain struct {
	nftables.Chain
	Rules [][]expr.Any
	// comment is the digest of the rules, or nil before it is needed. Each rule has it.
	comment []byte
}

// Set is a set or map of a Wanted table.
type Set struct {
	nftables.Set
	// Elements maps keys to values, which in a verdict map are the chains to jump to. Dynamic sets keep what the kernel has added.
	Elements map[string]string
}

// New returns a table without content.
func New(t *nftables.Table) *Wanted {
	return &Wanted{t, map[string]*Chain{}, map[string]*Set{}}
}

// AddChain adds a regular chain.
func (t *Wanted) AddChain(name string) *Chain {
	t.Chains[name] = &Chain{Chain: nftables.Chain{Table: t.Table, Name: name}}
	return t.Chains[name]
}

// AddHook adds a base chain of the type filter.
func (t *Wanted) AddHook(name string, hook *nftables.ChainHook, priority nftables.ChainPriority) *Chain {
	c := t.AddChain(name)
	c.Type, c.Hooknum, c.Priority, c.Policy = nftables.ChainTypeFilter, hook, &priority, new(nftables.ChainPolicyAccept)
	return c
}

// AddSet adds a set without elements.
func (t *Wanted) AddSet(s nftables.Set) {
	s.Table, s.ID = t.Table, uint32(len(t.Sets)+1) // the library would take the ID from a global variable, without a lock
	t.Sets[s.Name] = &Set{s, map[string]string{}}
}

// Add appends a rule.
func (c *Chain) Add(parts ...[]expr.Any) { c.Rules = append(c.Rules, slices.Concat(parts...)) }

func (c *Chain) digest() []byte {
	if c.comment == nil {
		h := sha256.New()
		for _, e := range slices.Concat(c.Rules...) {
			b, _ := expr.Marshal(byte(c.Table.Family), e) // AddRule reports the same error
			h.Write(b)
		}
		c.comment = userdata.AppendString(nil, userdata.TypeComment, fmt.Sprintf("%.12x", h.Sum(nil)))
	}
	return c.comment
}

// maxRounds is how often Apply tries to update a table in place.
const maxRounds = 4

// Apply updates the table until it finds no difference, since the kernel may omit objects from a list while it changes or resizes something.
// It replaces a table that cannot be updated, such as that of another version.
//
// If last is not nil, Apply trusts that sets still have its elements. Reading them takes most of the time.
func (t *Wanted) Apply(last *Wanted) error {
	if last != nil {
		if _, err := t.update(last.Sets); err == nil {
			return nil
		}
	}
	for range maxRounds {
		if changed, err := t.update(nil); err == nil && !changed {
			return nil
		}
	}
	return Change("table "+t.Name, func(c *nftables.Conn) error {
		c.DelTable(c.AddTable(t.Table))
		_, err := t.Write(c, Held{})
		return err
	})
}

func (t *Wanted) update(known map[string]*Set) (changed bool, err error) {
	held, err := t.Read(known)
	if err != nil {
		return false, err
	}
	err = Change("table "+t.Name, func(c *nftables.Conn) error {
		changed, err = t.Write(c, held)
		return err
	})
	return changed, err
}

// Write adds the differences to a transaction. Objects are added before others refer to them, and deleted afterwards.
func (t *Wanted) Write(c *nftables.Conn, held Held) (changed bool, err error) {
	if !held.active {
		c.AddTable(t.Table)
	}
	stale := slices.DeleteFunc(slices.Collect(maps.Values(t.Chains)), held.has)
	for _, ch := range stale {
		c.FlushChain(c.AddChain(&ch.Chain))
	}
	for name, s := range t.Sets {
		differs, err := s.write(c, held.Sets[name])
		if err != nil {
			return false, err
		}
		changed = changed || differs
	}
	for _, ch := range stale {
		for _, exprs := range ch.Rules {
			c.AddRule(&nftables.Rule{Table: t.Table, Chain: &ch.Chain, Exprs: exprs, UserData: ch.digest()})
		}
	}
	return t.prune(c, held) || changed || len(stale) > 0 || !held.active, nil
}

// prune deletes the chains and sets that are not wanted.
func (t *Wanted) prune(c *nftables.Conn, held Held) (changed bool) {
	for name := range held.Chains {
		if t.Chains[name] == nil {
			c.DelChain(&nftables.Chain{Table: t.Table, Name: name})
			changed = true
		}
	}
	for name := range held.Sets {
		if t.Sets[name] == nil {
			c.DelSet(&nftables.Set{Table: t.Table, Name: name})
			changed = true
		}
	}
	return changed
}

// write adds the differences to a transaction. held is nil if the set does not exist.
func (s *Set) write(c *nftables.Conn, held map[string]string) (changed bool, err error) {
	if held == nil {
		err = nftset.Create(c, &s.Set, nil)
	}
	var gone, added []nftables.SetElement
	for key, was := range held {
		if value, ok := s.Elements[key]; !ok || value != was {
			gone = append(gone, nftables.SetElement{Key: []byte(key)})
		}
	}
	for key, value := range s.Elements {
		if was, ok := held[key]; !ok || value != was {
			added = append(added, s.element(key, value))
		}
	}
	return held == nil || len(gone)+len(added) > 0, errors.Join(err, nftset.Delete(c, &s.Set, gone), nftset.Add(c, &s.Set, added))
}

func (s *Set) element(key, value string) nftables.SetElement {
	if s.DataType == nftables.TypeVerdict {
		return nftables.SetElement{Key: []byte(key), VerdictData: &expr.Verdict{Kind: expr.VerdictJump, Chain: value}}
	}
	return nftables.SetElement{Key: []byte(key), Val: []byte(value)}
}

// Held is what the kernel has of a Wanted table.
type Held struct {
	// active says that the table exists and is not dormant.
	active bool
	// Chains have the comments of their rules.
	Chains map[string][][]byte
	Sets   map[string]map[string]string
}

func (h Held) has(c *Chain) bool {
	comments, ok := h.Chains[c.Name]
	return ok && len(comments) == len(c.Rules) && !slices.ContainsFunc(comments, func(b []byte) bool { return !bytes.Equal(b, c.digest()) })
}

// Read reads the table from the kernel, except for the elements of known sets.
func (t *Wanted) Read(known map[string]*Set) (Held, error) {
	c, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return Held{}, err
	}
	defer func() { _ = c.CloseLasting() }()
	found, err := Find(c, t.Name, t.Family)
	if found == nil {
		return Held{}, err
	}
	held := Held{found.Flags == 0, map[string][][]byte{}, map[string]map[string]string{}}
	err = errors.Join(
		t.list(unix.NFT_MSG_GETCHAIN, func(a attributes) { held.Chains[a.text(unix.NFTA_CHAIN_NAME)] = nil }),
		t.list(unix.NFT_MSG_GETRULE, func(a attributes) {
			name := a.text(unix.NFTA_RULE_CHAIN)
			held.Chains[name] = append(held.Chains[name], a[unix.NFTA_RULE_USERDATA])
		}),
		t.list(unix.NFT_MSG_GETSET, func(a attributes) { held.Sets[a.text(unix.NFTA_SET_NAME)] = map[string]string{} }))
	for name, elements := range held.Sets {
		if s := known[name]; s != nil {
			held.Sets[name] = s.Elements
		} else if s := t.Sets[name]; s != nil && !s.Dynamic {
			err = errors.Join(err, s.read(c, elements))
		}
	}
	return held, err
}

func (s *Set) read(c *nftables.Conn, into map[string]string) error {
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
func (t *Wanted) list(request netlink.HeaderType, visit func(attributes)) error {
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
