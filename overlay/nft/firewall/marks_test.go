package firewall

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/nftables"

	"github.com/meshd/meshd/overlay/nft/table"
)

// addFormerChain gives a table a chain that only another version has, with the rules of markIn.
func (f *firewall) addFormerChain(name string) {
	f.t.Helper()
	err := table.Change("former chain", func(c *nftables.Conn) error {
		t := &nftables.Table{Name: name, Family: table.INet}
		current := &nftables.Chain{Name: markIn, Table: t}
		rules, err := c.GetRules(t, current)
		former := table.AddBase(c, t, "mark", nftables.ChainTypeFilter, nftables.ChainHookInput, beforeFilters)
		for _, r := range rules {
			c.AddRule(&nftables.Rule{Table: t, Chain: former, Exprs: r.Exprs, UserData: r.UserData})
		}
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

func TestFormerChainGoesWithoutLoss(t *testing.T) {
	f := newFirewall(t, false)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const ports = NodePorts("7/udp")
	must(PutNodePorts(ports))
	must(PutNode(netip.MustParseAddr("127.0.0.1")))
	f.sh("nft", `table inet own { chain c { type filter hook input priority 0;
		meta mark & 0x4d000000 == 0x4d000000 accept; udp dport 7 counter drop; }; }`)
	server, err := net.ListenPacket("udp4", "127.0.0.1:7")
	must(err)
	defer server.Close()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for err := error(nil); err == nil; {
			_, err = server.WriteTo([]byte{0}, server.LocalAddr())
		}
	}()
	for range 5 {
		f.addFormerChain(NodesTable)
		f.sh("nft", "delete chain inet "+NodesTable+" "+markIn)
		if got, _, _, err := NodesOf(); got != "" || err != nil {
			t.Fatalf("the former rules count as %q, %v", got, err)
		}
		must(PutNodePorts(ports))
	}
	server.Close()
	<-stopped
	if got, nodes, _, err := NodesOf(); got != ports || len(nodes) != 1 || err != nil {
		t.Errorf("the table has %q for %v, %v; want %q for one node", got, nodes, err, ports)
	}
	if rules := f.sh("nft", "list", "ruleset"); strings.Contains(rules, "chain mark {") || !strings.Contains(rules, "counter packets 0 ") {
		t.Errorf("want no former chain and no dropped packet:\n%s", rules)
	}
}
