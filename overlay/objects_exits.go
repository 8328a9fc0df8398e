package overlay

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/netip"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/rule"
)

// The objects for State.Exits, and the type of their values.
type (
	exitNeighbourObject struct{ key link.Neighbour } // datapath.MAC
	exitRouteObject     struct{ key link.HopKey }    // link.Hop
	exitRuleObject      struct{ rule link.ExitRule } // present
	exitTableObject     struct{}                     // encodedExits
	exitFilterObject    struct {                     // present
		device  string
		ifindex int
	}
)

// encodedExits is nft.Egress as a comparable value. It is empty if the content of the table is not known.
type encodedExits string

func encodeExits(e nft.Egress) encodedExits {
	text, _ := json.Marshal(e) // it has only addresses and numbers
	return encodedExits(text)
}

func (e encodedExits) decode() (out nft.Egress) {
	_ = json.Unmarshal([]byte(e), &out) // fails only if e is empty
	return out
}

func (e encodedExits) String() string {
	return fmt.Sprintf("version %08x", crc32.ChecksumIEEE([]byte(e)))
}

func (exitNeighbourObject) rank() rank                        { return rankExitNeighbour }
func (o exitNeighbourObject) put(k *linuxKernel, v any) error { return neighbourObject(o).put(k, v) }
func (o exitNeighbourObject) remove(k *linuxKernel, v any) error {
	return neighbourObject(o).remove(k, v)
}
func (o exitNeighbourObject) describe() (kind, name string) { return neighbourObject(o).describe() }

func (exitRouteObject) rank() rank                           { return rankExitRoute }
func (o exitRouteObject) put(k *linuxKernel, v any) error    { return hopObject(o).put(k, v) }
func (o exitRouteObject) remove(k *linuxKernel, v any) error { return hopObject(o).remove(k, v) }
func (o exitRouteObject) describe() (kind, name string)      { return hopObject(o).describe() }

func (exitFilterObject) rank() rank                     { return rankExitRoute }
func (o exitFilterObject) put(*linuxKernel, any) error  { return link.FilterByMark(o.device) }
func (exitFilterObject) remove(*linuxKernel, any) error { return nil } // it has no effect without the rules
func (o exitFilterObject) describe() (kind, name string) {
	return "interface", "reverse path filter of " + o.device
}

// rank puts the rules that drop unmarked packets after the table that marks them.
func (o exitRuleObject) rank() rank {
	if o.rule.Mask != 0 && o.rule.Mark == 0 {
		return rankExitTable + 1
	}
	return rankExitRoute
}

func (o exitRuleObject) put(k *linuxKernel, _ any) error    { return k.netlink.PutExitRule(o.rule) }
func (o exitRuleObject) remove(k *linuxKernel, _ any) error { return k.netlink.DeleteExitRule(o.rule) }
func (o exitRuleObject) describe() (kind, name string) {
	return "route", fmt.Sprintf("rule %d for routing table %d", o.rule.Priority, o.rule.Table)
}

func (exitTableObject) rank() rank { return rankExitTable }

func (exitTableObject) put(k *linuxKernel, v any) error {
	recheck := k.exits == ""
	k.exits, k.leftovers = "", true
	err := nft.PutEgress(v.(encodedExits).decode(), recheck)
	if err == nil {
		k.exits = v.(encodedExits)
	}
	return err
}

// remove keeps the subnets, since connections within them must stay as they are.
func (o exitTableObject) remove(k *linuxKernel, v any) error {
	return o.put(k, encodeExits(nft.Egress{Subnets: v.(encodedExits).decode().Subnets}))
}

func (exitTableObject) describe() (kind, name string) {
	return "rules", "rules for fixed outgoing addresses"
}

// readExits reads the rules and filters. Routes and neighbours have been read with the others.
func (k *linuxKernel) readExits(current objects) error {
	rules, ruleErr := k.netlink.ExitRules()
	var devices map[int]link.Device
	if len(rules) > 0 {
		devices, ruleErr = k.netlink.Devices()
	}
	for _, r := range rules {
		current[exitRuleObject{r}] = present{}
		route, _ := current[containerRoute(r.To.Addr())].(link.Hop)
		if d := devices[route.Ifindex]; r.Priority == priorityReverse && link.FiltersByMark(d.Name) {
			current[exitFilterObject{d.Name, d.Index}] = present{}
		}
	}
	exists, same, err := nft.HasEgress(k.exits.decode())
	switch {
	case exists && same:
		current[exitTableObject{}] = k.exits
	case exists:
		current[exitTableObject{}] = encodedExits("")
	}
	return errors.Join(ruleErr, err)
}

// readExitNeighbour adds a neighbour to current if it is the next hop of these routes.
func readExitNeighbour(current objects, n link.Neighbour, d link.Device, mac datapath.MAC) {
	if d.Name == link.VXLANName && n.Addr == link.ExitHop(n.Addr.Is6()) {
		current[exitNeighbourObject{n}] = mac
	}
}

// hasExit reports whether the kernel has a way to the gateway of a container.
func hasExit(current objects, container netip.Addr) bool {
	rules, _ := current[exitTableObject{}].(encodedExits)
	mark := rules.decode().Local[container]
	return mark == rule.MarkGateway || current[defaultExitRoute(mark, container.Is6())] != nil
}
