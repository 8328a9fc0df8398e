package firewall

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
)

// Opening is a chain of another program that drops packets which the overlay needs, or that has rules of ours
// which accept them.
type Opening struct {
	// Tool is the program of the older iptables variant (iptables-legacy, ip6tables-legacy), or empty for
	// nftables.
	Tool   string
	Family nftables.TableFamily
	Table  string
	Chain  string
}

// String returns the name of the chain for people.
func (o Opening) String() string {
	if o.Tool != "" {
		return o.Tool + " " + o.Chain
	}
	return fmt.Sprintf("%s %s %s", familyNames()[o.Family], o.Table, o.Chain)
}

func familyNames() map[nftables.TableFamily]string {
	return map[nftables.TableFamily]string{nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6", nftables.TableFamilyINet: "inet"}
}

// Defaults says what other programs' rules do by default with packets that the overlay needs.
type Defaults struct {
	// Closed are the chains that drop such packets, and which ones.
	Closed map[Opening]Passes
	// Held are the chains with rules of ours, and the packets that these accept. The value is zero if the
	// rules differ from what PutOpening creates.
	Held map[Opening]Passes
	// Owned are chains that also drop such packets, but that only the program which created them can change.
	Owned map[Opening]Passes
	// Deciding has the chain INPUT of each table whose DOCKER-USER may deny packets. Calling has those with the rule of PutCall. Its value
	// is false if another rule may accept packets before that.
	Deciding, Calling map[Opening]bool
}

// inspect adds the chains of one table of another program.
func (f Defaults) inspect(rules ruleset, bases map[string]baseChain, owned bool, at func(chain string) Opening) {
	before, closed := map[string]int{}, map[string]Passes{}
	for name, base := range bases {
		found := map[string]int{}
		rules.defaults(name, base.drops, found)
		for chain, n := range found {
			before[chain] = n
			closed[chain] |= base.passes
		}
	}
	for chain := range rules {
		wants := closed[chain]
		switch {
		case wants != 0 && owned:
			f.Owned[at(chain)] = wants
		case wants != 0:
			f.Closed[at(chain)] = wants
		}
		if wants != 0 && rules.holds(chain, wants.rules(), before[chain]) {
			f.Held[at(chain)] = wants
		} else if slices.ContainsFunc(rules[chain], func(s step) bool { return s.ours != "" }) {
			f.Held[at(chain)] = 0
		}
	}
}

// Matters reports whether a chain can affect what is dropped by default. Tables that filter nothing and the
// engine's own chains do not, and they change with each container that the engine starts.
func Matters(t *nftables.Table, chain string) bool {
	return t != nil && !isOurTable(t) && !slices.Contains([]string{"nat", "mangle", "raw", "security"}, t.Name) &&
		(chain == userChain || !strings.HasPrefix(chain, "DOCKER"))
}
