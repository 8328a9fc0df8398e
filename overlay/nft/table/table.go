package table

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"

	"github.com/meshd/meshd/internal/nftbatch"
)

// Prefix begins the names of all tables of meshd. It is also the comment of its rules in other programs' tables.
const Prefix = "meshd"

// Change runs do and commits its changes in one transaction. what names them in errors.
func Change(what string, do func(*nftables.Conn) error, options ...nftables.ConnOption) error {
	c, err := nftables.New(options...)
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	if err := do(c); err != nil {
		return err
	}
	if err := nftbatch.Flush(c); err != nil {
		return fmt.Errorf("nftables: %s: %w", what, err)
	}
	return nil
}

// LargeBuffers makes room for tens of thousands of messages in the sockets of a connection.
func LargeBuffers() nftables.ConnOption { return nftables.WithSockOptions(nftbatch.SetBuffers) }

// Replace deletes the tables with a name in the given families and calls add, in one transaction.
func Replace(name string, add func(*nftables.Conn), families ...nftables.TableFamily) error {
	return Change("table "+name, func(c *nftables.Conn) error {
		for _, f := range families {
			if err := Remove(c, name, f); err != nil {
				return err
			}
		}
		add(c)
		return nil
	})
}

// Put replaces a table by one that fill adds to, in one transaction.
func Put(name string, family nftables.TableFamily, fill func(*nftables.Conn, *nftables.Table)) error {
	return Replace(name, func(c *nftables.Conn) { fill(c, c.AddTable(&nftables.Table{Name: name, Family: family})) }, family)
}

// Delete deletes the tables with a name in the given families. A missing table is no error.
func Delete(name string, families ...nftables.TableFamily) error {
	return Replace(name, func(*nftables.Conn) {}, families...)
}

// Try returns an error if the kernel refuses what fill adds. It creates and deletes the tables in one transaction.
func Try(name string, fill func(*nftables.Conn, *nftables.Table), families ...nftables.TableFamily) error {
	return Change("trial table", func(c *nftables.Conn) error {
		for _, f := range families {
			t := c.AddTable(&nftables.Table{Name: name + "_probe", Family: f})
			fill(c, t)
			c.DelTable(t)
		}
		return nil
	})
}

// Remove adds the deletion of a table to a transaction, if the table exists.
func Remove(c *nftables.Conn, name string, family nftables.TableFamily) error {
	have, err := Find(c, name, family)
	if have != nil {
		c.DelTable(have)
	}
	return err
}

// AddBase adds a base chain to a transaction.
func AddBase(c *nftables.Conn, t *nftables.Table, name string, kind nftables.ChainType, hook *nftables.ChainHook, priority nftables.ChainPriority) *nftables.Chain {
	return c.AddChain(&nftables.Chain{Name: name, Table: t, Type: kind, Hooknum: hook, Priority: &priority})
}

// AddRule adds a rule at the end of a chain to a transaction. The comment may be empty.
func AddRule(c *nftables.Conn, chain *nftables.Chain, comment string, parts ...[]expr.Any) {
	r := &nftables.Rule{Table: chain.Table, Chain: chain, Exprs: slices.Concat(parts...)}
	if comment != "" {
		r.UserData = userdata.AppendString(nil, userdata.TypeComment, comment)
	}
	c.AddRule(r)
}

// Comments returns the comments of the rules in each of the chains, or nil if the table does not exist. A missing chain has no rules.
func Comments(name string, family nftables.TableFamily, chains ...string) ([][]string, error) {
	c := new(nftables.Conn)
	t, err := Find(c, name, family)
	if t == nil {
		return nil, err
	}
	out := make([][]string, len(chains))
	for i, chain := range chains {
		rules, _ := c.GetRules(t, &nftables.Chain{Name: chain, Table: t})
		for _, r := range rules {
			out[i] = append(out[i], CommentIn(r.UserData))
		}
	}
	return out, nil
}

// EachHas reports whether each of the chains has as many rules as it is listed, and all with this comment.
func EachHas(name string, family nftables.TableFamily, comment string, chains ...string) (bool, error) {
	found, err := Comments(name, family, chains...)
	want := map[string][]string{}
	for _, chain := range chains {
		want[chain] = append(want[chain], comment)
	}
	return slices.EqualFunc(found, chains, func(comments []string, chain string) bool { return slices.Equal(comments, want[chain]) }), err
}

// Find returns a table, or nil if it does not exist.
func Find(c *nftables.Conn, name string, family nftables.TableFamily) (*nftables.Table, error) {
	tables, err := c.ListTablesOfFamily(family)
	if err != nil {
		return nil, fmt.Errorf("nftables: list tables: %w", err)
	}
	for _, t := range tables {
		if t.Name == name {
			return t, nil
		}
	}
	return nil, nil
}

// The families of tables. INet has both IP versions.
const (
	IPv4 = nftables.TableFamilyIPv4
	IPv6 = nftables.TableFamilyIPv6
	INet = nftables.TableFamilyINet
)

// Family returns the family of one IP version.
func Family(v6 bool) nftables.TableFamily {
	if v6 {
		return nftables.TableFamilyIPv6
	}
	return nftables.TableFamilyIPv4
}

// CommentIn returns the comment in a rule's user data, which nft and iptables write as type, length and value.
// Other programs write other data, and the library does not check its length (v0.3.0).
func CommentIn(data []byte) string {
	for len(data) >= 2 && len(data)-2 >= int(data[1]) {
		value := data[2 : 2+int(data[1])]
		if userdata.Type(data[0]) == userdata.TypeComment {
			return string(bytes.TrimSuffix(value, []byte{0}))
		}
		data = data[2+len(value):]
	}
	return ""
}
