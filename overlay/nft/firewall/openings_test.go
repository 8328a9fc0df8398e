package firewall

import (
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"

	"github.com/meshd/meshd/test/support/need"
)

// openAll reconciles our rules in the firewall, as the overlay does, and reports whether it changed anything.
func (f *firewall) openAll() bool {
	f.t.Helper()
	now, err := Read()
	if err != nil {
		f.t.Fatal(err)
	}
	changed := false
	for place, passes := range now.Closed {
		if have, ok := now.Held[place]; !ok || have != passes {
			changed = true
			if err := PutOpening(place, passes); err != nil {
				f.t.Fatal(err)
			}
		}
	}
	for place := range now.Held {
		if now.Closed[place] == 0 {
			changed = true
			if err := DeleteOpening(place); err != nil {
				f.t.Fatal(err)
			}
		}
	}
	return changed
}

// settles opens the firewall, and fails the test if that is not idempotent.
func (f *firewall) settles() {
	f.t.Helper()
	f.openAll()
	if f.openAll() {
		f.t.Error("our rules are replaced again")
	}
}

// chain returns the rules of one chain in the format of the firewall's own program.
func (f *firewall) chain(name string) string {
	f.t.Helper()
	var out []string
	for line := range strings.Lines(f.tables("-S " + name)) {
		if rule, ok := strings.CutPrefix(strings.TrimSpace(line), "-A "+name+" "); ok {
			out = append(out, strings.Replace(rule, " -m comment --comment meshd -j ACCEPT", " OURS", 1))
		}
	}
	return strings.Join(out, "\n")
}

const (
	marks    = "-m mark --mark 0x4d000000/0x4d000000 OURS"
	forward4 = "-i mv+ OURS\n-o mv+ OURS\n-i mesh+ OURS\n-o mesh+ OURS"
)

// eachVariant runs a test with both variants of iptables, for both IP versions.
func eachVariant(t *testing.T, test func(f *firewall)) {
	eachFamily(t, test)
	t.Run("legacy", func(t *testing.T) {
		eachFamily(t, func(f *firewall) {
			f.cmd = strings.Replace(f.cmd, "-nft", "-legacy", 1)
			need.Programs(f.t, f.cmd)
			if out, err := exec.Command(f.cmd, "-S").CombinedOutput(); err != nil {
				f.t.Skipf("the kernel has no tables of %s: %s", f.cmd, out)
			}
			test(f)
		})
	})
}

func TestOpeningsFollowDenials(t *testing.T) {
	eachVariant(t, func(f *firewall) {
		f.tables("-P INPUT DROP")
		f.tables("-P FORWARD DROP")
		f.settles()
		if got := f.chain("INPUT"); got != marks {
			f.t.Errorf("INPUT:\n%s", got)
		}
		if got := f.chain("FORWARD"); got != forward4 {
			f.t.Errorf("FORWARD:\n%s", got)
		}
		f.tables("-A INPUT -i eth7 -j DROP")
		f.tables("-A INPUT -j LOG")
		f.settles()
		if got, want := f.chain("INPUT"), denial+"\n"+marks+"\n-j LOG"; got != want {
			f.t.Errorf("INPUT:\n%s\nwant:\n%s", got, want)
		}
		f.tables("-P INPUT ACCEPT")
		f.tables("-P FORWARD ACCEPT")
		f.settles()
		if got := f.chain("INPUT") + f.chain("FORWARD"); strings.Contains(got, "OURS") {
			f.t.Errorf("our rules remain in an open firewall:\n%s", got)
		}
	})
}

func TestOpeningInAnotherChain(t *testing.T) {
	eachVariant(t, func(f *firewall) {
		f.tables("-N zone")
		f.tables("-A INPUT -i eth0 -g zone")
		f.tables("-A zone -i eth7 -j DROP")
		f.tables("-A zone -j REJECT")
		f.settles()
		if got := f.chain("zone"); !strings.HasPrefix(got, denial+"\n"+marks+"\n-j REJECT") {
			f.t.Errorf("zone:\n%s", got)
		}
	})
}

// firewalld is the structure of firewalld's rules for one zone.
const firewalld = `table inet firewalld {
	chain filter_INPUT {
		type filter hook input priority filter + 10; policy accept;
		ct state { established, related } accept
		iifname "lo" accept
		ct state invalid drop
		jump filter_INPUT_ZONES
		reject with icmpx admin-prohibited
	}
	chain filter_INPUT_ZONES {
		iifname "eth0" goto filter_IN_public
		goto filter_IN_public
	}
	chain filter_IN_public {
		jump filter_IN_public_deny
		jump filter_IN_public_post
		meta l4proto { icmp, ipv6-icmp } accept
		reject with icmpx admin-prohibited
	}
	chain filter_IN_public_deny {
		tcp dport 8081 drop
	}
	chain filter_IN_public_post {
	}
	chain filter_FORWARD {
		type filter hook forward priority filter + 10; policy accept;
		ct state { established, related } accept
		reject with icmpx admin-prohibited
	}
}`

func TestOpeningsInNftables(t *testing.T) {
	f := newFirewall(t, false)
	f.sh("nft", firewalld)
	f.sh("nft", "table inet own { chain input { type filter hook input priority 0; policy drop; tcp dport 22 accept; }; }")
	f.settles()
	for chain, want := range map[string]string{
		"inet firewalld filter_IN_public": `meta l4proto { icmp, ipv6-icmp } accept
		meta mark & 0x4d000000 == 0x4d000000 counter packets 0 bytes 0 accept comment "meshd"
		reject`,
		"inet firewalld filter_FORWARD": `ct state { established, related } accept
		iifname "mv*" counter packets 0 bytes 0 accept comment "meshd"
		oifname "mv*"`,
		"inet own input": `tcp dport 22 accept
		meta mark & 0x4d000000 == 0x4d000000 counter packets 0 bytes 0 accept comment "meshd"
	}`,
	} {
		if got := f.sh("nft", "list chain "+chain); !strings.Contains(got, want) {
			t.Errorf("%s:\n%s\nwant:\n%s", chain, got, want)
		}
	}
	// A saved ruleset with our rules can be loaded again.
	f.sh("sh", "-c", "nft list ruleset >/dev/null && { echo flush ruleset; nft list ruleset; } | nft -f -")
	if f.openAll() {
		t.Error("our rules are not recognised after save and restore")
	}
}

func TestOpenTable(t *testing.T) {
	newFirewall(t, false)
	for _, want := range []Open{{Resolver: 7953}, {Resolver: 53, Published: true, Answers: true}, {Resolver: 53}} {
		if err := PutOpen(want); err != nil {
			t.Fatal(err)
		}
		if got, there, err := OpenOf(); err != nil || !there || got != want {
			t.Errorf("%+v, %t, %v, want %+v", got, there, err, want)
		}
	}
	if err := DeleteOpen(); err != nil {
		t.Fatal(err)
	}
	if _, there, err := OpenOf(); err != nil || there {
		t.Errorf("after it was deleted: %t, %v", there, err)
	}
}

func TestOutputChainIsOpened(t *testing.T) {
	eachVariant(t, func(f *firewall) {
		f.tables("-P OUTPUT DROP")
		f.tables("-A OUTPUT -p tcp -m tcp --dport 25 -j DROP")
		f.settles()
		if got, want := f.chain("OUTPUT"), "-p tcp -m tcp --dport 25 -j DROP\n"+marks; got != want {
			f.t.Errorf("OUTPUT:\n%s\nwant:\n%s", got, want)
		}
	})
}

// Newer versions of firewalld own their table, and the kernel rejects changes by other programs.
func TestOwnedTable(t *testing.T) {
	f := newFirewall(t, false)
	owner := exec.Command("nft", "-i")
	in, err := owner.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := owner.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		in.Close()
		_ = owner.Wait()
	}()
	if _, err := io.WriteString(in, "add table inet own { flags owner; }\nadd chain inet own input { type filter hook input priority 0; policy drop; }\n"); err != nil {
		t.Fatal(err)
	}
	want := Opening{Family: nftables.TableFamilyINet, Table: "own", Chain: "input"}
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		now, err := Read()
		if err != nil {
			t.Fatal(err)
		}
		if now.Owned[want] == PassesMarked && len(now.Closed) == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%+v, want %v to be owned\n%s", now, want, f.sh("nft", "list", "ruleset"))
		}
	}
}
