package link

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/need"
)

// run runs a command in the calling thread's network namespace.
func run(command string) error {
	words := strings.Fields(command)
	if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, out)
	}
	return nil
}

// matchesOf names the packets that the policies apply to.
func matchesOf(policies []IPsecPolicy) string {
	var kinds []string
	for _, p := range policies {
		if p.MatchesTunnel(netip.MustParseAddr("192.0.2.2"), 4789) || p.MatchesTunnel(netip.MustParseAddr("2001:db8::2"), 4789) {
			kinds = append(kinds, "tunnel")
		}
		if p.MatchesResponses() {
			kinds = append(kinds, "responses")
		}
		if p.Incoming() {
			kinds = append(kinds, "incoming")
		}
	}
	return strings.Join(kinds, " ")
}

func TestWhatIPsecPoliciesMatch(t *testing.T) {
	need.Kernel(t, need.IPsecPolicies)
	const esp = " tmpl proto esp mode transport"
	for policy, want := range map[string]string{
		"dst 192.0.2.2 proto udp dport 4789 dir out mark 0xd0c4e3" + esp: "",
		"dst 192.0.2.2 proto udp dport 4789 dir out mark 7" + esp:        "tunnel responses",
		"dst 192.0.2.0/24 dir out" + esp:                                 "tunnel responses",
		"dst 2001:db8::/64 dir out" + esp:                                "tunnel responses",
		"dst 192.0.2.2 dir out action block":                             "tunnel responses",
		"dst 192.0.2.2 dir out":                                          "",
		"dst 192.0.2.2 dir out if_id 1" + esp:                            "",
		"dst 192.0.2.2 proto gre dir out" + esp:                          "",
		"dst 192.0.2.2 proto tcp dir out" + esp:                          "responses",
		"dst 192.0.2.2 proto udp sport 1701 dport 1701 dir out" + esp:    "responses",
		"src 192.0.2.2 dst 198.51.100.0/24 dir out" + esp:                "responses",
		"src 192.0.2.2 dir in" + esp:                                     "tunnel incoming",
		"src 198.51.100.0/24 dir in" + esp:                               "incoming",
		"src 192.0.2.2 dir in if_id 1" + esp:                             "incoming",
		"src 192.0.2.2 dir fwd" + esp:                                    "incoming",
		"src 192.0.2.2 dir in":                                           "",
	} {
		err := withNetlink(t, func(c *Netlink) error {
			if err := run("ip xfrm policy add " + policy); err != nil {
				return err
			}
			policies, err := c.IPsecPolicies()
			if got := matchesOf(policies); got != want {
				t.Errorf("%s applies to %q, want %q", policy, got, want)
			}
			if len(policies) == 0 || policies[0].ofDevice {
				return err
			}
			return run("ip xfrm policy delete " + policies[0].String()) // as meshctl doctor advises
		})
		if err != nil {
			t.Error(err)
		}
	}
}

func TestDefaultPolicyThatBlocks(t *testing.T) {
	var unsupported error
	err := withNetlink(t, func(c *Netlink) error {
		if unsupported = run("ip xfrm policy setdefault out block"); unsupported != nil {
			return nil
		}
		policies, err := c.IPsecPolicies()
		if got := matchesOf(policies); got != "tunnel responses" {
			t.Errorf("%v apply to %q, want the tunnel and responses", policies, got)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if unsupported != nil {
		t.Skip("needs Linux 5.15 with IPsec:", unsupported)
	}
}
