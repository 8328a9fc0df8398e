package firewall

import (
	"fmt"
	"testing"

	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/need"
)

// opensByCommand checks which of some ports the only gate blocks, and that the real tool opens them with the gate's command.
func (f *firewall) opensByCommand(want string) {
	f.t.Helper()
	asked := []policy.Ports{{Protocol: policy.TCP, First: 20, Last: 30}, policy.Port(policy.UDP, 22)}
	for _, want := range []string{want, "[]"} {
		gates, err := Gates()
		if err != nil || len(gates) != 1 {
			f.t.Fatalf("got the gates %v (%v), want one", gates, err)
		}
		blocked := gates[0].Blocked(asked)
		if got := fmt.Sprint(blocked); got != want {
			f.t.Fatalf("got the blocked ports %s, want %s", got, want)
		}
		f.sh("sh", "-ec", gates[0].Command(blocked))
	}
}

func TestGatesOfIptables(t *testing.T) {
	eachVariant(t, func(f *firewall) {
		f.tables("-A INPUT -p tcp --dport 22 -j ACCEPT")
		if gates, err := Gates(); err != nil || len(gates) > 0 {
			f.t.Fatalf("got the gates %v (%v) of an open firewall", gates, err)
		}
		f.tables("-P INPUT DROP")
		f.tables("-N own")
		f.tables("-A INPUT -j own")
		f.tables("-A own -p tcp -m multiport --dports 20,27:29 -j ACCEPT")
		f.tables("-A own -p tcp --dport 23 -j DROP")
		f.tables("-A own -p tcp --sport 24 -j ACCEPT")
		f.opensByCommand("[21 23-26 30 22/udp]")
	})
}

func TestGatesOfNftables(t *testing.T) {
	need.Programs(t, "nft")
	f := newFirewall(t, false)
	f.sh("nft", `table inet own {
		chain out { type filter hook output priority 0; tcp dport 21 accept; }
		chain incoming {
			type filter hook input priority 0; policy drop
			tcp dport { 20, 27-29 } accept; tcp dport 24-25 accept; tcp dport { 22, 80 } accept; tcp dport 23 drop
		}
	}`)
	f.opensByCommand("[21 23 26 30 22/udp]")
}
