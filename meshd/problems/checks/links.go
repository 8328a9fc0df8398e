package checks

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

const topicLinks = "links"

// linkBroken returns the ID of the problem that a node does not reach some others.
func linkBroken(nodeID string) string { return check.ID(store.KindNode, nodeID, topicLinks, "") }

// brokenLinks has the links that nodes report, if both ends reach the managers.
type brokenLinks struct {
	// lost has the other ends of each node's broken links.
	lost map[string]map[string]bool
	// faults has what probes have found, by the reporting node and its peer.
	faults map[[2]string]doctor.LinkFault
	// subject has, for each node of lost, the node whose problem covers it.
	subject map[string]string
}

// checkLinks reports nodes that reach the managers, but not each other. Broken links that are connected are one problem, since a firewall
// or a switch usually affects several.
func checkLinks(c *check.Case) brokenLinks {
	links := findBrokenLinks(c)
	for _, id := range slices.Sorted(maps.Keys(links.lost)) {
		if links.subject[id] != "" {
			continue
		}
		group := links.connectedTo(id)
		subject := links.chooseSubject(c, group)
		for _, member := range group {
			links.subject[member] = subject
		}
		c.Report(links.explain(c, subject, len(group)))
	}
	return links
}

func findBrokenLinks(c *check.Case) brokenLinks {
	links := brokenLinks{map[string]map[string]bool{}, map[[2]string]doctor.LinkFault{}, map[string]string{}}
	add := func(node, peer string) {
		if links.lost[node] == nil {
			links.lost[node] = map[string]bool{}
		}
		links.lost[node][peer] = true
	}
	serves := func(id string) bool { return placement.Reached(c.Node(id)) && !c.Node(id).Stopping }
	for _, reported := range c.AllConditions() {
		for _, is := range reported.List {
			if is.Type == store.LinkBroken && serves(reported.NodeID) && serves(is.Name) && is.Name != reported.NodeID {
				add(reported.NodeID, is.Name)
				add(is.Name, reported.NodeID)
				links.faults[[2]string{reported.NodeID, is.Name}] = doctor.DecodeLinkFault(is.Error)
			}
		}
	}
	return links
}

// connectedTo returns a node, and all that broken links lead to from there.
func (b brokenLinks) connectedTo(id string) []string {
	group, seen := []string{id}, map[string]bool{id: true}
	for i := 0; i < len(group); i++ {
		for peer := range b.lost[group[i]] {
			if !seen[peer] {
				group, seen[peer] = append(group, peer), true
			}
		}
	}
	return group
}

// chooseSubject returns the node of a group that has lost most links. One that has the problem already keeps it, or it would close.
func (b brokenLinks) chooseSubject(c *check.Case, group []string) string {
	listed := slices.DeleteFunc(slices.Clone(group), func(id string) bool { return c.Problem(linkBroken(id)) == nil })
	if len(listed) > 0 {
		group = listed
	}
	return slices.MinFunc(group, func(x, y string) int { return cmp.Or(len(b.lost[y])-len(b.lost[x]), cmp.Compare(x, y)) })
}

// explain returns the finding for a group with so many nodes.
func (b brokenLinks) explain(c *check.Case, subject string, nodes int) check.Finding {
	name := func(id string) string { return check.OfNode(c.Node(id)).Name }
	var names []string
	var found doctor.Finding
	for _, peer := range slices.Sorted(maps.Keys(b.lost[subject])) {
		names = append(names, name(peer))
		for _, ends := range [][2]string{{subject, peer}, {peer, subject}} {
			if f := faultOf(c.Node(ends[0]), c.Node(ends[1]), b.faults[ends]); f.Kind != "" && found.Says == "" {
				found = f.Finding(name(ends[0]), name(ends[1]))
			}
		}
	}
	p := store.Problem{
		Subject: check.OfNode(c.Node(subject)), Check: topicLinks, Reason: catalog.LinkBroken, Severity: store.SeverityError,
		Cause: fmt.Sprintf("nodes %s and %s do not reach each other, so clients on one side can miss the tasks on the other",
			name(subject), phrase.Some(names, 3)),
		Advice: "check the routes, firewalls and VPNs between them. `meshctl doctor` tests each port",
	}
	if found.Says != "" {
		p.Cause = fmt.Sprintf("the network between nodes %s and %s fails: %s", name(subject), phrase.Some(names, 3), found.Says)
		p.Advice = found.Advice + ". `meshctl doctor` tests all ports"
	}
	if more := nodes - 1 - len(names); more > 0 {
		p.Cause += fmt.Sprintf(". Links to %d more of the nodes fail too", more)
	}
	return check.Finding{For: twoSamples, Problem: p}
}

// faultOf adds to the fault that a node has found what the managers know about NAT. With a router in between, gossip takes WireGuard, so
// a link without a fault of its own has no session.
func faultOf(n, peer *store.Node, f doctor.LinkFault) doctor.LinkFault {
	switch {
	case f.Kind != "" && f.Kind != doctor.FaultSilent, n.NAT != protocol.NATOutbound:
	case peer.NAT == protocol.NATOutbound && n.Source != peer.Source:
		return doctor.LinkFault{Kind: doctor.FaultRouters}
	case len(peer.Keys) > 0:
		return doctor.LinkFault{Kind: doctor.FaultSilent, Outgoing: true, Encrypted: true, Port: peer.Keys[0].Port}
	}
	return f
}

// problemsOf returns the IDs of the problems that cover the broken links of nodes.
func (b brokenLinks) problemsOf(nodes ...string) (ids []string) {
	for _, node := range nodes {
		if subject := b.subject[node]; subject != "" {
			ids = append(ids, linkBroken(subject))
		}
	}
	return ids
}

// blame makes the broken links of nodes the causes of a finding. A problem that was listed before its cause stays, so its advice
// points there.
func (b brokenLinks) blame(c *check.Case, f *check.Finding, nodes ...string) {
	for _, id := range b.problemsOf(nodes...) {
		f.CausedBy = append(f.CausedBy, id)
		if p := c.Problem(id); p != nil {
			f.Advice = fmt.Sprintf("solve problem %s first: %s", id, p.Cause)
		}
	}
}
