package nat

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftbatch"
	"github.com/meshd/meshd/ipvs"
)

// Balancer is an ipvs.Balancer for the caller's network namespace.
type Balancer struct {
	mu sync.Mutex
	// state is the state of the last successful Set, or nil.
	state *ipvs.State
	// rules is the number of its rules in the kernel. print is its fingerprint.
	rules  int
	digest string
}

// New returns a Balancer. Rules of an earlier process stay until the first Set.
func New() *Balancer { return &Balancer{} }

// Close implements ipvs.Balancer.
func (b *Balancer) Close() error { return nil }

// Set implements ipvs.Balancer. It replaces all rules in one transaction. Connections keep their backend as long as it exists.
func (b *Balancer) Set(s ipvs.State) error {
	s, err := ipvs.Normalize(s)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	rules := rulesOf(s)
	print := fingerprint(rules, s)
	if b.state == nil || print != b.digest || !b.intact() {
		if b.rules, err = put(rules, s, print); err != nil {
			return err
		}
		b.digest = print
	}
	var before ipvs.State
	if b.state != nil {
		before = *b.state
	}
	if err := putEntries(entriesOf(s)); err != nil {
		return err // the next Set retries
	}
	if err := errors.Join(forget(before, s), redirect(before, s), endClosed(before, s)); err != nil {
		return err
	}
	b.state = &s
	return nil
}

// put replaces the table in one transaction, and returns the number of its rules.
func put(rules []rule, s ipvs.State, print string) (int, error) {
	c, err := nftables.New()
	if err != nil {
		return 0, fmt.Errorf("nftables: %w", err)
	}
	there, err := exists(c, Table)
	if err != nil {
		return 0, err
	}
	if there {
		c.DelTable(table())
	}
	if len(rules) == 0 {
		return 0, flush(c)
	}
	w := writer{c, commentOf(print), 0}
	if err := w.write(rules, s); err != nil {
		return 0, err
	}
	return w.rules, flush(c)
}

// writer writes a table into a transaction.
type writer struct {
	*nftables.Conn
	comment []byte // of each rule
	rules   int    // number of rules written
}

func (w *writer) rule(chain *nftables.Chain, exprs []expr.Any) {
	w.AddRule(&nftables.Rule{Table: table(), Chain: chain, UserData: w.comment, Exprs: exprs})
	w.rules++
}

// write adds chains, then maps that refer to chains, and then rules that refer to maps. Only processes of the node can use what is
// published on s.MeshAddr.
func (w *writer) write(rules []rule, s ipvs.State) error {
	w.AddTable(table())
	for i := range rules {
		w.AddChain(serviceChain(i))
	}
	chain := map[string]*nftables.Chain{}
	for _, ch := range chains() {
		chain[ch.Name] = w.AddChain(ch)
	}
	// The node's processes reach a floating address at its holder, so only virtual IPs apply to packets that leave.
	w.rule(chain[chainOwn], append(staysHere(), &expr.Verdict{Kind: expr.VerdictGoto, Chain: chainServices}))
	for _, v := range versions() {
		t, err := putTables(w.Conn, v, rules)
		if err != nil {
			return err
		}
		for i, r := range rules {
			if len(r.slots) == 0 && v.is(r.service.VIP) {
				w.rule(serviceChain(i), refuse())
			} else if len(r.slots) > 0 && v.is(r.slots[0].Addr) {
				w.rule(serviceChain(i), t.dnat(r))
			}
		}
		ports, vips := t.find(s.Subnets)
		w.rule(chain[chainServices], ports)
		for _, exprs := range vips {
			w.rule(chain[chainServices], exprs)
			w.rule(chain[chainOwn], exprs)
		}
		selves, err := v.hairpin(w.Conn, rules)
		if err != nil {
			return err
		}
		if selves != nil {
			w.rule(chain[chainSelf], selves)
		}
	}
	if s.MeshAddr.IsValid() {
		w.rule(chain[chainIn], notTo(s.MeshAddr))
		if s.TunnelAddr.Is4() {
			w.rule(chain[chainSelf], leaveFrom(s.MeshAddr, s.TunnelAddr))
		}
	}
	w.rule(chain[chainSelf], keepSource6())
	w.rule(chain[chainIn], []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: chainServices}})
	return nil
}

func flush(c *nftables.Conn) error {
	if err := nftbatch.Flush(c, slotMaps()...); err != nil {
		return fmt.Errorf("nftables: table %s: %w", Table, err)
	}
	return nil
}

func exists(c *nftables.Conn, name string) (bool, error) {
	tables, err := c.ListTablesOfFamily(nftables.TableFamilyINet)
	if err != nil {
		return false, fmt.Errorf("nftables: list tables: %w", err)
	}
	return slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name == name }), nil
}

// commentOf returns the comment of each rule.
func commentOf(print string) []byte { return userdata.AppendString(nil, userdata.TypeComment, print) }

// intact reports whether the kernel has the rules of the last Set, and no others. It does not check the maps, since they are constant. b.mu must be held.
func (b *Balancer) intact() bool {
	comments, err := comments(Table)
	ours := commentOf(b.digest)
	return err == nil && len(comments) == b.rules && !slices.ContainsFunc(comments, func(c []byte) bool { return !bytes.Equal(c, ours) })
}

// comments returns the comments of all rules of a table. Package nftables can only list the rules of one chain at a time, and
// does not check lengths in comments (v0.3.0), which other programs may have written. So comments are compared as bytes.
func comments(table string) ([][]byte, error) {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ask := netlink.NewAttributeEncoder()
	ask.String(unix.NFTA_RULE_TABLE, table)
	attributes, err := ask.Encode()
	if err != nil {
		return nil, err
	}
	const header = 4 // nfgenmsg: family, version, and two bytes that mean nothing here
	answers, err := c.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETRULE, Flags: netlink.Request | netlink.Dump},
		Data:   append([]byte{unix.NFPROTO_INET, unix.NFNETLINK_V0, 0, 0}, attributes...),
	})
	if err != nil {
		return nil, err
	}
	var out [][]byte
	for _, a := range answers {
		rule, err := netlink.NewAttributeDecoder(a.Data[min(header, len(a.Data)):])
		if err != nil {
			return nil, err
		}
		var comment []byte
		for rule.Next() {
			if rule.Type() == unix.NFTA_RULE_USERDATA {
				comment = rule.Bytes()
			}
		}
		out = append(out, comment)
	}
	return out, nil
}

// Held implements ipvs.StateReader. It returns an empty state if the kernel's rules are not those of the last Set.
func (b *Balancer) Held() (ipvs.State, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state == nil || !b.intact() {
		return ipvs.State{}, nil
	}
	return *b.state, nil
}
