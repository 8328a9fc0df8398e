// Package doctor implements the diagnostic checks of "meshctl doctor". It finds problems of a machine and its cluster, and suggests
// solutions. It changes nothing.
//
// Each check returns a [Finding], and a [Report] has the findings of one node. There are three main groups of checks:
//
//   - [Machine] checks the local machine, with or without a running daemon.
//   - [CompareConnections] evaluates the reports of all nodes, which have tested their connections to each other at the same time.
//   - [Inside] runs in a short-lived container and tests what containers can reach. [Trial.Findings] evaluates the result.
//
// Package selftest runs these tests on a node, and meshd/api/doctor collects the reports.
package doctor

import (
	"cmp"
	"fmt"
	"time"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/overlay"
)

// Level is the severity of a finding.
type Level = report.Level

// Levels of findings.
const (
	OK      = report.OK
	Problem = report.Problem
	Skipped = report.Skipped
)

// Names of checks that problems treat in a way of their own.
const (
	CheckDataPath   = "data path"
	CheckEncryption = "encryption"
	CheckTaskRules  = "egress rules"
	CheckTrial      = "own network"
)

// Remedy returns the advice for the problem that a node fails a check, or "" if only the doctor has any.
func Remedy(check, node string) string {
	const bridge = "add --datapath=bridge to MESHD_FLAGS in /etc/default/meshd and restart meshd"
	switch check {
	case CheckDataPath:
		return "boot " + node + " with its earlier kernel and settings. To go on without eBPF, " + bridge
	case CheckTaskRules:
		return report.AdviceForTasks(nil)
	case CheckTrial:
		return "on " + node + ", `meshctl doctor` repeats the test, and names the firewall rules that may be the cause. " +
			"If there are none, boot another kernel, or " + bridge
	}
	return ""
}

// Finding is the result of one check.
type Finding = report.Finding

// Some returns the first few of many names.
func Some(names []string) string {
	const named = 5
	return phrase.Some(names, named)
}

// Report contains the findings of one node.
type Report struct {
	// Node is the node's ID, and Hostname its name. Both may be empty outside of a swarm.
	Node, Hostname string
	// Time is the time on the node's clock at the end of the examination.
	Time     time.Time
	Findings []Finding
	Ways     []Connection
	// GossipPort is the port that Ways were tested with.
	GossipPort uint16 `json:",omitempty"`
	// Open is the number of working connections that Trim removed, and Shut the number of others that it removed.
	Open, Shut int `json:",omitempty"`
	// Error is the reason why the node sent no report. All other fields are empty then.
	Error string `json:",omitempty"`
	// Listed is set if the findings about the cluster explain Error, so that it is no further problem.
	Listed bool `json:",omitempty"`
}

// Reports contains the reports of all nodes.
type Reports struct {
	Reports []Report
	// Cluster contains the findings that are about the whole cluster.
	Cluster []Finding
}

// Name returns the node's name for users.
func (r Report) Name() string { return cmp.Or(r.Hostname, r.Node, "this machine") }

// skewLimit is the largest accepted difference between two clocks. It includes the time that the report takes to arrive.
const skewLimit = 5 * time.Second

// Skew compares a node's clock with this machine's.
func Skew(r Report, now time.Time) Finding {
	skew := r.Time.Sub(now).Abs()
	if skew > skewLimit {
		return Fail("clock", "set both machines' clocks by NTP: certificates, schedules and logs depend on them",
			"it differs by %v from the manager's", skew.Round(time.Second))
	}
	return Pass("clock", "it differs by less than %v from the manager's", skewLimit)
}

// LostEBPF reports that a node which had eBPF has fallen back to the driver without it.
func LostEBPF(why string) Finding {
	const lost = "sleeping services, scaling by connections, VPN devices, an encrypted ingress network, published ports on 127.0.0.1, " +
		"direct routing, ejection of failing tasks, some algorithms of mesh.lb, and the statistics of connections"
	return Fail(CheckDataPath, Remedy(CheckDataPath, "this machine"), "it had eBPF, and now lacks %s; %s", lost, why)
}

// DataPath reports which driver carries a node's packets. Without eBPF, it refers to the documentation of the differences.
func DataPath(driver overlay.Driver, why string) Finding {
	f := Pass(CheckDataPath, "%s, %s", driver, why)
	if driver == overlay.DriverBridge {
		f.Advice = "see docs/data-path.md for what is different without eBPF"
	}
	return f
}

// certificateWarning is the remaining validity below which a certificate counts as a problem. Nodes renew theirs at half of its
// validity.
const certificateWarning = 7 * 24 * time.Hour

// Certificate checks a node's certificate.
func Certificate(expires, now time.Time) Finding {
	left := expires.Sub(now)
	if left < 0 {
		return Fail("certificate",
			"check the clock; if the certificates of most managers have expired, run on each manager: meshctl swarm reconnect",
			"it expired at %s", expires.Format(time.RFC3339))
	}
	if left < certificateWarning {
		return Fail("certificate",
			"nodes renew it at half of its validity: check the node's log for why meshd cannot reach a manager, and check its clock",
			"it expires at %s", expires.Format(time.RFC3339))
	}
	return Pass("certificate", "it is valid until %s", expires.Format(time.DateOnly))
}

// rootWarning is the remaining validity below which the root certificate counts as a problem.
const rootWarning = 30 * 24 * time.Hour

// Root checks the cluster's root certificate.
func Root(expires, now time.Time) Finding {
	if expires.Sub(now) < rootWarning {
		return Fail("root CA", "docker swarm ca --rotate, while all nodes are up: when it has expired, nodes refuse each other",
			"it expires at %s", expires.Format(time.RFC3339))
	}
	return Pass("root CA", "it is valid until %s", expires.Format(time.DateOnly))
}

// Session is the WireGuard session with another node.
type Session struct {
	// Name is the other node's.
	Name string
	overlay.EncryptedPeer
}

// Encryption reports the sessions that do not work.
func Encryption(sessions []Session, now time.Time) (out []Finding) {
	const check = CheckEncryption
	for _, s := range sessions {
		switch {
		case !s.Unreached(now) && s.Pending && !s.Down:
			out = append(out, Fail(check, "if that lasts, let large UDP packets and their fragments pass between them",
				"traffic to %s is not encrypted yet: WireGuard has a session, but packets of the full size have not passed it", s.Name))
		case !s.Unreached(now):
		case !s.Keyed:
			out = append(out, Fail(check, "see the other findings and journalctl -u meshd on both nodes",
				"no WireGuard session with %s: this node has no WireGuard device, or has not received that node's key", s.Name))
		case s.Pending:
			out = append(out, Fail(check, fmt.Sprintf("open UDP port %d between them, and the other of WireGuard's two ports; "+
				"or trust their network: meshctl swarm update --trusted-subnets SUBNET", s.Endpoint.Port()),
				"traffic to %s is not encrypted yet: WireGuard's handshakes with %s get no response", s.Name, s.Endpoint))
		default:
			out = append(out, Fail(check, fmt.Sprintf("solve problems with the address or the ports of both nodes first; if there are none, "+
				"open UDP port %d between them, and the other of WireGuard's two ports", s.Endpoint.Port()),
				"no WireGuard session with %s: handshakes with %s get no response", s.Name, s.Endpoint))
		}
	}
	if len(sessions) > 0 && len(out) == 0 {
		out = append(out, Pass(check, "WireGuard sessions with all %d nodes that need one", len(sessions)))
	}
	return out
}

// Quorum reports whether enough managers are reachable, and how many may fail.
func Quorum(managers, reachable int, leader bool) Finding {
	need := managers/2 + 1
	switch {
	case !leader && reachable >= need:
		return Fail("quorum",
			"if that lasts, see journalctl -u meshd on the managers, and check that all of them reach each other and have free disk space",
			"%d of %d managers are reachable, but no leader responds", reachable, managers)
	case !leader:
		return Fail("quorum", "see below why each is silent; only if they are lost for good, remove all other managers, "+
			"with the changes that only they have: meshctl swarm init --force-new-cluster on one of those left",
			"%d of %d managers are reachable, %d are needed", reachable, managers, need)
	case reachable < managers:
		return Fail("quorum", "bring them back, or demote and remove them", "%d of %d managers are unreachable", managers-reachable, managers)
	}
	return Pass("quorum", "all %d managers are reachable; %d may fail", managers, managers-need)
}

// Inactive reports why a node that has joined a swarm does not take part in it.
func Inactive(why, advice string) Finding { return Fail("swarm", advice, "%s", why) }

// Unresponsive reports why another node does not respond.
func Unresponsive(name, why, advice string) Finding {
	return Fail("peer", advice, "%s at %s", name, why)
}
