package nft

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/google/nftables/xt"
	"github.com/mdlayher/netlink"
)

// Table is the name of the main table.
const Table = "meshd"

// change runs do and commits its changes in one transaction. what names them in errors.
func change(what string, do func(*nftables.Conn) error, options ...nftables.ConnOption) error {
	c, err := nftables.New(append(options, largeBuffers())...)
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	if err := do(c); err != nil {
		return err
	}
	if err := c.Flush(); err != nil {
		return fmt.Errorf("nftables: %s: %w", what, err)
	}
	return nil
}

// largeBuffers makes room for a transaction with tens of thousands of rules, and for the kernel's answers. The default is
// too small for the answers to about a hundred.
func largeBuffers() nftables.ConnOption {
	const size = 256 << 20
	return nftables.WithSockOptions(func(c *netlink.Conn) error { return errors.Join(c.SetWriteBuffer(size), c.SetReadBuffer(size)) })
}

// remove adds the deletion of a table to the transaction, if the table exists, and returns the table.
func remove(c *nftables.Conn, name string, family nftables.TableFamily) (*nftables.Table, error) {
	table := &nftables.Table{Name: name, Family: family}
	have, err := find(c, name, family)
	if err == nil && have != nil {
		c.DelTable(table)
	}
	return table, err
}

// replaceTables removes the tables of both IP versions with this name, and calls add to create a new one, in one transaction.
func replaceTables(name string, add func(*nftables.Conn)) error {
	return change("table "+name, func(c *nftables.Conn) error {
		for _, v6 := range []bool{false, true} {
			if _, err := remove(c, name, family(v6)); err != nil {
				return err
			}
		}
		add(c)
		return nil
	})
}

// find returns a table, or nil if it does not exist.
func find(c *nftables.Conn, name string, family nftables.TableFamily) (*nftables.Table, error) {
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

func family(v6 bool) nftables.TableFamily {
	if v6 {
		return nftables.TableFamilyIPv6
	}
	return nftables.TableFamilyIPv4
}

// isOurs reports whether a rule has our comment: as iptables' match, or as nftables' own, which other versions
// of iptables turn it into when they save and restore rules.
func isOurs(r *nftables.Rule) bool {
	if commentIn(r.UserData) == Table {
		return true
	}
	for _, e := range r.Exprs {
		if m, ok := e.(*expr.Match); ok {
			if text, ok := m.Info.(*xt.Comment); ok && string(*text) == Table {
				return true
			}
		}
	}
	return false
}

// commentIn returns the comment in a rule's user data, which nft and iptables write as type, length and value.
// Other programs write other data, and the library does not check its length (v0.3.0).
func commentIn(data []byte) string {
	for len(data) >= 2 && len(data)-2 >= int(data[1]) {
		value := data[2 : 2+int(data[1])]
		if userdata.Type(data[0]) == userdata.TypeComment {
			return string(bytes.TrimSuffix(value, []byte{0}))
		}
		data = data[2+len(value):]
	}
	return ""
}

func isOurTable(t *nftables.Table) bool { return t != nil && strings.HasPrefix(t.Name, Table) }

// CanFilter returns an error if the kernel does not support nftables. It creates and deletes a table in one
// transaction.
func CanFilter() error {
	return change("trial table", func(c *nftables.Conn) error {
		c.DelTable(c.AddTable(&nftables.Table{Name: Table + "_probe", Family: nftables.TableFamilyINet}))
		return nil
	})
}

// The chains before connection tracking, for received packets and for those that the node sends.
const (
	rawIn  = "raw_in"
	rawOut = "raw_out"
)

// addRaw creates the two chains before connection tracking.
func addRaw(c *nftables.Conn, t *nftables.Table) (in, out *nftables.Chain) {
	chain := func(name string, hook *nftables.ChainHook) *nftables.Chain {
		return c.AddChain(&nftables.Chain{
			Name: name, Table: t, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: nftables.ChainPriorityRaw,
		})
	}
	return chain(rawIn, nftables.ChainHookPrerouting), chain(rawOut, nftables.ChainHookOutput)
}
