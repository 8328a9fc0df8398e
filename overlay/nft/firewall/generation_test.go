package firewall

import (
	"testing"

	"github.com/google/nftables"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/test/support/need"
)

func TestGenerationCountsChanges(t *testing.T) {
	need.Network(t)
	err := link.InTemporaryNamespace(func() error {
		generation := func() uint32 {
			t.Helper()
			g, err := Generation()
			if err != nil {
				t.Fatal(err)
			}
			return g
		}
		foreign := &nftables.Table{Name: "of_others", Family: nftables.TableFamilyINet}
		before := generation()
		if again := generation(); again != before {
			t.Errorf("generation %d without a change, after %d", again, before)
		}
		for name, do := range map[string]func() error{
			"our rule": func() error { return PutOpen(Open{Resolver: 53}) },
			"others' chain": func() error {
				return table.Change("chain", func(c *nftables.Conn) error {
					c.AddChain(&nftables.Chain{Name: "input", Table: c.AddTable(foreign)})
					return nil
				})
			},
		} {
			if err := do(); err != nil {
				return err
			}
			now := generation()
			if now == before {
				t.Errorf("%s: the generation is still %d", name, now)
			}
			before = now
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
