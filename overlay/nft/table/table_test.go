package table

import (
	"testing"

	"github.com/google/nftables"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/overlaytest"
)

func TestTransactionWithManyRules(t *testing.T) {
	overlaytest.OwnNamespace(t)
	err := Put("many", IPv4, func(c *nftables.Conn, many *nftables.Table) {
		chain := c.AddChain(&nftables.Chain{Name: "rules", Table: many})
		for range 2000 {
			AddRule(c, chain, "", rule.Discard())
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
