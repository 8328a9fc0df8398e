package nft

import (
	"testing"

	"github.com/google/nftables"
)

func TestTransactionWithManyRules(t *testing.T) {
	ownNamespace(t)
	must(t, replaceTables("many", func(c *nftables.Conn) {
		table := c.AddTable(&nftables.Table{Name: "many", Family: nftables.TableFamilyIPv4})
		chain := c.AddChain(&nftables.Chain{Name: "rules", Table: table})
		for range 2000 {
			c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: discard()})
		}
	}))
}
