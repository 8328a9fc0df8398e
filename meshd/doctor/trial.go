package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/internal/phrase"
)

// Trial contains what a node tested from inside of a container, and the same tests from the node itself, to find the cause of a
// failure.
type Trial struct {
	// Error is the reason why no container could run the tests. All other fields are empty then. Engineless is true if the engine
	// does not answer, which Machine reports, too. Refused is true if it has answered that it cannot start the container.
	Error               string
	Engineless, Refused bool
	Tried               ContainerResults
	// Resolver is the address on which the node's resolver listens. Containers reach it on port 53 of their gateway.
	Resolver netip.AddrPort
	// Servers are the machine's name servers. Silent are those that do not answer the machine.
	Servers, Silent []netip.AddrPort
	// Beyond contains machines outside of the node. Reached is the one that answers the node. NoWay is true if the node has no
	// route to any of them.
	Beyond  []netip.Addr
	Reached netip.Addr
	NoWay   bool
	// Restricted is true if machines were left out of Beyond because they are in restricted ranges.
	Restricted bool
	// Own are the container's addresses, with their networks' prefixes.
	Own []netip.Prefix
	// Published is the container's published address.
	Published netip.AddrPort
	// Foreign is true if this machine does not have that address.
	Foreign bool
	// Devices are the other devices on which the port is published.
	Devices []DeviceCall
	// Known is true if the managers have sent the container's name and port to the node.
	Known bool
	// Self is the result of the machine's own connection to SelfAt. That is Published, or an address that the machine has. Calls are the
	// connections of other nodes to Published.
	Self   CallResult
	SelfAt netip.AddrPort
	Calls  []PortCall
	// Input, Forward and Output are the firewall's chains with rules that refuse packets.
	Input, Forward, Output []string
}

// PortCall is the result of a connection from another node to the published port.
type PortCall struct {
	// By is the name of the other node.
	By string
	CallResult
}

// DeviceCall is a PortCall to an address of another device. By is empty if no node reaches that address at all.
type DeviceCall struct {
	Device string
	At     netip.AddrPort
	PortCall
}

// Findings evaluates a trial.
func (t Trial) Findings() []Finding {
	if t.Engineless {
		return []Finding{
			{Check: "containers", Level: Skipped, Says: "skipped the DNS, egress and published-port checks: the Docker Engine does not respond"},
		}
	}
	if t.Error != "" {
		return []Finding{Fail("containers", "see journalctl -u meshd and journalctl -u docker",
			"cannot run a container to test DNS, egress and published ports: %s", t.Error)}
	}
	return append([]Finding{t.names(), t.egress(), t.published()}, t.devices()...)
}

// Hindrance returns why the trial says nothing about this machine, or "" if it does.
func (t Trial) Hindrance() string {
	switch {
	case t.Refused:
		return ""
	case t.Error == "" && !t.Known:
		return "the port of the container was not published in time"
	}
	return t.Error
}

// Faults returns the problems that lie on this machine. A firewall in front of it or a silent name server is none. Nor is a rule
// that keeps containers from the gateway, which may be meant that way.
func (t Trial) Faults() (out []Finding) {
	if t.Refused {
		return t.Findings()
	}
	if t.Tried.Own != "" {
		out = append(out, t.names())
	}
	if t.Reached.IsValid() && !t.Tried.Reached.IsValid() && len(t.Forward) == 0 {
		out = append(out, t.egress())
	}
	if f, fails := t.publishedFault(); fails {
		out = append(out, f)
	}
	return out
}

func (t Trial) names() Finding {
	const check = "names"
	switch {
	case t.Tried.Own != "":
		return Fail(check, t.resolverAdvice(),
			"a container does not get the cluster's names from this node's resolver at %s: %s", t.Resolver, t.Tried.Own)
	case len(t.Servers) == 0:
		return Pass(check, "a container resolves the cluster's names; others were not tested, since /etc/resolv.conf has no name server")
	case t.Tried.Outside == "":
		return Pass(check, "a container resolves the cluster's names, and others through %s", phrase.List(t.Servers))
	case len(t.Silent) == len(t.Servers):
		return Fail(check, "correct /etc/resolv.conf, or allow this machine to reach UDP and TCP port 53 of the name servers",
			"a container resolves only the cluster's names: this machine's name servers do not respond to it: %s", phrase.List(t.Silent))
	}
	return Fail(check, "see journalctl -u meshd",
		"a container resolves only the cluster's names, though the name servers %s respond to this machine: %s", phrase.List(t.Servers), t.Tried.Outside)
}

// resolverAdvice returns the advice for queries that get no answer. Rules may refuse the queries or the answers.
func (t Trial) resolverAdvice() string {
	var allow []string
	if len(t.Input) > 0 {
		allow = append(allow, fmt.Sprintf("packets from containers (interfaces mv*) to UDP and TCP port %d of this machine", t.Resolver.Port()))
	}
	if len(t.Output) > 0 {
		allow = append(allow, "untracked packets from UDP and TCP port 53 of this machine to containers (interfaces mv*)")
	}
	return ruleAdvice(slices.Concat(t.Input, t.Output), strings.Join(allow, ", and "), "see journalctl -u meshd")
}

func (t Trial) egress() Finding {
	const check = "egress"
	switch {
	case len(t.Beyond) == 0 && t.Restricted:
		return Pass(check, "not tested: this machine's gateways and name servers are in restricted ranges")
	case len(t.Beyond) == 0:
		return Pass(check, "not tested: this machine has neither an IPv4 default gateway nor a name server on another machine")
	case t.Tried.Reached.IsValid():
		return Pass(check, "a container reaches %s", t.Tried.Reached)
	case slices.ContainsFunc(t.Own, func(p netip.Prefix) bool { return p.Contains(t.Reached) }):
		return Fail(check, "create the network ingress anew, with a --subnet that none of your networks has",
			"a container does not reach %s, which responds to this machine: it lies in the subnet of the container's own address (%s)", t.Reached, phrase.List(t.Own))
	case t.Reached.IsValid():
		return Fail(check, ruleAdvice(t.Forward, "forwarding from and to containers (interfaces mv*)", "see meshctl net check"),
			"a container does not reach %s, which responds to this machine: %s", t.Reached, t.Tried.Beyond)
	case t.NoWay:
		return Fail(check, "correct this machine's routes: ip route; ip neigh",
			"neither this machine nor a container reaches %s: no route to host", phrase.List(t.Beyond))
	}
	return Finding{
		Check: check, Level: Skipped, Says: fmt.Sprintf("%s responds to neither a container nor this machine", phrase.List(t.Beyond)),
		Advice: "no problem if this machine reaches other outside addresses: these may just not respond",
	}
}

const checkPublished = "published ports"

// publishedFault finds what is wrong with the published port on this machine itself.
func (t Trial) publishedFault() (f Finding, fails bool) {
	if t.Self.Error != "" && t.SelfAt.IsValid() {
		advice := ruleAdvice(slices.Concat(t.Input, t.Output), "this machine to reach its own addresses", "see meshctl net check")
		return Fail(checkPublished, advice,
			"this machine does not reach a container at its own address %s: %s", t.SelfAt, t.Self.Error), true
	}
	for _, c := range append([]PortCall{{"this machine", t.Self}}, t.Calls...) {
		if c.LostSYN {
			return Fail(checkPublished, "boot another kernel, or restart meshd with --datapath=bridge",
				"each connection from %s to a container at %s loses its first packet, and takes a second longer", c.By, t.Published), true
		}
	}
	return f, false
}

func (t Trial) published() Finding {
	const check = checkPublished
	if f, fails := t.publishedFault(); fails {
		return f
	}
	var reached, failed []string
	for _, c := range t.Calls {
		if c.Error == "" {
			reached = append(reached, c.By)
		} else {
			failed = append(failed, c.By+": "+c.Error)
		}
	}
	switch {
	case !t.Published.IsValid():
		return Pass(check, "not tested: with this meshd --publish-on, they are currently not open on any address of this machine")
	case !t.Known:
		return Fail(check, "see journalctl -u meshd, and meshctl net check",
			"port %d of a container was not published within seconds", t.Published.Port())
	case len(failed) == 0 && len(reached) > 0:
		return Pass(check, "%s reaches a container at %s", strings.Join(reached, ", "), t.Published)
	case len(failed) == 0 && !t.Foreign:
		return Pass(check, "this machine reaches a container at its own address %s; no other node could test it", t.Published)
	case len(failed) == 0:
		says := fmt.Sprintf("this machine does not have the address %s, and no other node could test it", t.Published.Addr())
		return Finding{Check: check, Level: Skipped, Says: says}
	}
	says := fmt.Sprintf("a container is not reached at %s by %s", t.Published, strings.Join(failed, "; by "))
	if !t.Foreign {
		says += "; this machine itself reaches it there"
	}
	const selected = ". If only selected ports should be open, ignore this"
	if t.Foreign {
		return Fail(check, "correct the advertised address, or let NAT forward the port"+selected,
			"%s; this machine does not have that address", says)
	}
	return Fail(check, ruleAdvice(t.Input, "new TCP connections to this machine",
		"see meshctl net check, and the routes and firewalls between the nodes")+selected, "%s", says)
}

// devices evaluates the published port on the machine's other devices.
func (t Trial) devices() (out []Finding) {
	const check = checkPublished
	var untested []string
	for _, d := range t.Devices {
		switch {
		case d.By == "":
			untested = append(untested, d.Device)
		case d.Error == "":
			out = append(out, Pass(check, "%s reaches a container at %s, the address of %s", d.By, d.At, d.Device))
		default:
			out = append(out, Fail(check, "see meshctl net check, and journalctl -u meshd",
				"%s reaches this machine's own sockets on %s, but not a container at %s: %s", d.By, d.Device, d.At, d.Error))
		}
	}
	if len(untested) > 0 {
		out = append(out, Finding{
			Check: check, Level: Skipped, Says: "not tested on " + Some(untested) + ": no other node has connected to this machine there",
			Advice: "if clients come that way, connect from one of them",
		})
	}
	return out
}

// ruleAdvice returns the advice for packets that are lost. It names the firewall only if some of its chains refuse packets.
func ruleAdvice(chains []string, allow, otherwise string) string {
	if len(chains) == 0 {
		return "no rule that refuses packets was found in this machine's firewall: " + otherwise
	}
	return fmt.Sprintf("allow %s: rules that refuse packets are in %s. If no rule is the cause, %s", allow, strings.Join(chains, ", "), otherwise)
}
