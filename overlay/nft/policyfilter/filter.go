package policyfilter

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/google/nftables"

	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
)

// Table enforces network policy on nodes without eBPF. It exists once per IP version, and only while there is a policy.
const Table = "meshd_policy"

// Filter is the policy.Filter of the driver bridge. Its rules decide about the first packet of a connection, and connection tracking
// passes the rest. It relies on bridge.EdgeTable for the source addresses of containers, and for the isolation of networks.
type Filter struct {
	resolver uint16
	state    policy.State
	// addresses are those of the state's workloads. Subnets do not overlap.
	addresses map[netip.Addr]policy.Address
	// tables is empty without a policy.
	tables []*policyTable
	// grants are those of the last Set. checked is the generation in which it found the tables complete, or zero.
	grants  []policy.Grant
	checked uint32
	// verified is when the kernel was last known to have the elements of tables. It is zero after an error.
	verified time.Time
}

// trustElements is how long changes build on the last verification. A Set without a change always verifies.
const trustElements = 30 * time.Second

// New returns a filter for the caller's network namespace. resolver is nft.Masquerade.Resolver.
func New(resolver uint16) *Filter { return &Filter{resolver: resolver} }

// Set implements policy.Filter. It takes one transaction for each IP version. A state without workloads removes the tables.
func (f *Filter) Set(s policy.State, grants []policy.Grant) error {
	if len(s.Workloads) == 0 {
		*f = Filter{resolver: f.resolver}
		return Delete()
	}
	now, err := table.Generation()
	if err != nil {
		return err
	}
	same := slices.Equal(grants, f.grants) && reflect.DeepEqual(s, f.state)
	if same && now == f.checked {
		f.verified = time.Now()
		return nil
	}
	var last4, last6 *table.Wanted
	if same || time.Since(f.verified) > trustElements {
		f.checked, f.verified = now, time.Now()
	} else {
		f.checked, last4, last6 = 0, f.tables[0].Wanted, f.tables[1].Wanted
	}
	tables := []*policyTable{compilePolicy(s, grants, false, f.resolver), compilePolicy(s, grants, true, f.resolver)}
	if err := errors.Join(tables[0].Apply(last4), tables[1].Apply(last6)); err != nil {
		f.checked, f.verified = 0, time.Time{}
		return err
	}
	f.state, f.tables, f.grants = s, tables, slices.Clone(grants)
	f.addresses = map[netip.Addr]policy.Address{}
	for _, w := range s.Workloads {
		for _, a := range w.Addresses {
			f.addresses[a.Addr] = a
		}
	}
	return nil
}

// Grant implements policy.Filter. It ignores a grant if its workload has no rule for a name with these ports.
func (f *Filter) Grant(grants []policy.Grant) error {
	added := map[*table.Set][]nftables.SetElement{}
	for _, t := range f.tables {
		for _, g := range grants {
			if s := t.Sets[grantSet(g.Workload, g.Ports)]; s != nil && t.has(g.Addr) {
				added[s] = append(added[s], nftables.SetElement{Key: g.Addr.AsSlice()})
				s.Elements[string(g.Addr.AsSlice())] = ""
			}
		}
	}
	err := table.Change("sets of table "+Table, func(c *nftables.Conn) (err error) {
		for s, list := range added {
			err = errors.Join(err, nftset.Add(c, &s.Set, list))
		}
		return err
	})
	if err != nil {
		f.checked, f.verified = 0, time.Time{}
	}
	return err
}

// Delete removes Table. A missing table is no error.
func Delete() error { return table.Delete(Table, table.IPv4, table.IPv6) }

// CanEnforce returns an error if the kernel lacks something that Filter needs. It creates and deletes the rules in one transaction.
func CanEnforce() error {
	return errors.Join(canTrack(), table.Change("trial of network policy", func(c *nftables.Conn) error {
		for _, v6 := range []bool{false, true} {
			t := compilePolicy(policy.State{}, nil, v6, 0)
			t.Name += "_probe"
			for _, ch := range t.Chains {
				ch.Type, ch.Hooknum, ch.Priority, ch.Policy = "", nil, nil, nil // no packet may meet these rules
			}
			if _, err := t.Write(c, table.Held{}); err != nil {
				return err
			}
			c.DelTable(t.Table)
		}
		return nil
	}))
}

// Watch is like Watch, for the deletion of Table or of its fixed rules. Set causes neither while there is a policy.
func Watch(ctx context.Context, changed func()) error {
	return table.Watch(ctx, changed, func(e *nftables.MonitorEvent) bool {
		r, ok := e.Data.(*nftables.Rule)
		if ok && e.Type == nftables.MonitorEventTypeDelRule {
			return r.Table != nil && r.Table.Name == Table && r.Chain != nil && slices.Contains([]string{policyLeave, policyCross, policySend}, r.Chain.Name)
		}
		t, ok := e.Data.(*nftables.Table)
		return ok && e.Type == nftables.MonitorEventTypeDelTable && t.Name == Table
	})
}
