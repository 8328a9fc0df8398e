package checks

import (
	"cmp"
	"fmt"
	"net/netip"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

const (
	// Nodes look for conditions every ten seconds. One that lasts this long was found twice, or three times.
	twoSamples, threeSamples = 15 * time.Second, 22 * time.Second
	// lostWitness is how long the conditions of services still count after the node that has reported them went down.
	lostWitness = 5 * time.Minute
)

// EngineSilent returns the ID of the problem that the engine of a node does not respond.
func EngineSilent(nodeID string) string { return check.ID(store.KindNode, nodeID, "engine", "") }

// nodeConditions checks what nodes report. Healthy nodes report nothing, so it needs no keys.
func nodeConditions() check.Check {
	return check.Check{Find: findConditions, Observe: func(e store.Event, touch func(string)) {
		switch e.Object().(type) {
		case *store.Conditions, *store.Service, *store.Node:
			touch("")
		}
	}}
}

func findConditions(c *check.Case, _ string) {
	links := checkLinks(c)
	judged := map[store.Condition]bool{}
	for _, reported := range c.AllConditions() {
		n := c.Node(reported.NodeID)
		if n == nil || n.Why() == reasons.Left {
			continue
		}
		down := n.Status.State == swarm.NodeStateDown
		for _, is := range reported.List {
			var f check.Finding
			is.Doubtful = is.Doubtful || down
			same := store.Condition{Type: is.Type, Service: is.Service, Expires: is.Expires, Doubtful: is.Doubtful}
			switch s := c.Service(is.Service); {
			case is.Type == store.PortTaken:
				if same.Name = is.Name; !judged[same] {
					f, judged[same] = conditionOfPort(c, n, is), is.Name != ""
				}
			case is.Service == "":
				f = conditionOfNode(n, is)
			case s == nil || judged[same] || down && c.Passed(n.UpdatedAt.Add(lostWitness)):
			case is.Type == store.RouteFails || is.Type == store.ConnectionsFail || is.Type == store.RouteUnserved:
				f, judged[same] = conditionOfWay(c, s, check.OfNode(n).Name, is), true
			case is.Type == store.ForeignWriter || is.Type == store.SecondServer:
				f, judged[same] = conditionOfWriter(s, check.OfNode(n).Name, is), true
			case is.Type == store.WriteRefused:
				f, judged[same] = conditionOfSocket(s), true
			case is.Type == store.DirectoryReplaced:
				f, judged[same] = conditionOfDirectory(s, check.OfNode(n).Name), true
			case is.Type == store.ProcessKilled || is.Type == store.MountFull:
				f, judged[same] = conditionOfTask(s, n, is), true
			case is.Type == store.CallsFail:
				f, judged[same] = conditionOfCalls(check.OfService(s), check.OfNode(n).Name, is), true
			case is.Type == store.CertificateExpires || is.Type == store.CertificateMissing:
				f, judged[same] = conditionOfHost(c, s, is), true
			}
			if f.Check == "" || is.Doubtful && c.Problem(check.ID(f.Subject.Kind, f.Subject.ID, f.Check, f.Item)) == nil {
				continue
			}
			if f.Reason = string(is.Type); is.Error != "" {
				f.Cause += ": " + is.Error
			}
			switch f.Check {
			case check.TopicDisk:
				explainDisk(c, &f.Problem)
			case check.TopicRequests:
				f.Cause += shortagesOf(c, c.Service(is.Service))
				links.blame(c, &f, append(runningNodes(c, is.Service), n.ID)...)
			case doctor.CheckEncryption:
				links.blame(c, &f, n.ID)
			}
			c.Report(f)
		}
	}
}

// conditionOfNode returns the finding for a condition, or zero if it is no problem.
func conditionOfNode(n *store.Node, is store.Condition) (f check.Finding) {
	f.Subject, f.Severity, f.For = check.OfNode(n), store.SeverityWarning, twoSamples
	node := f.Subject.Name
	switch is.Type {
	case store.EngineSilent:
		if n.Spec.Availability == swarm.NodeAvailabilityDrain { // for maintenance
			return check.Finding{}
		}
		f.Check, f.Severity, f.For = "engine", store.SeverityError, threeSamples
		f.Cause, f.Advice = "the Docker Engine of node "+node+" does not respond", "on "+node+", see `systemctl status docker` and `journalctl -u docker`"
	case store.ProxySilent:
		f.Check, f.Severity, f.For = "proxy", store.SeverityError, threeSamples
		f.Cause, f.Advice = "the HTTP proxy of node "+node+" does not respond", "on "+node+", see `journalctl -u meshd`. If meshd-http hangs, kill it, and meshd starts a new one"
	case store.CallsFail:
		return conditionOfCalls(f.Subject, node, is)
	case store.APIClosed:
		f.Check, f.For, f.Cause = "access", 0, "manager "+node+" does not serve the API to users"
		f.Advice = "free the port on " + node + ", or choose another one with `meshctl swarm update --api :PORT`"
	case store.DiskLow, store.InodesLow, store.DiskFilling:
		if placement.FullDisk(n) != "" {
			return check.Finding{}
		}
		f.Check, f.Cause = check.TopicDisk, fmt.Sprintf("the disk of %s on node %s ", is.Name, node)+map[store.ConditionType]string{
			store.DiskLow: "is almost full", store.InodesLow: "is almost out of inodes", store.DiskFilling: "will be full within hours if it keeps filling up",
		}[is.Type]
	case store.DiskUnwritable:
		f.Check, f.Severity, f.For = check.TopicWrites, store.SeverityError, 0
		f.Cause = "manager " + node + " cannot write to " + is.Name
		f.Advice = "on " + node + ", `df` shows whether that disk is full, and `dmesg` whether it fails. The manager returns by itself"
	case store.MapFilling:
		f.Check, f.For, f.Cause = "maps", 0, fmt.Sprintf("the eBPF map %s of node %s has almost reached its limit of %d entries", is.Name, node, is.Total)
		f.Advice = "spread the services over more nodes or networks; docs/limits.md lists what counts"
	case store.TableFilling, store.TableFull:
		f.Check, f.Item, f.For = "connections", is.Name, 0
		f.Cause = fmt.Sprintf("the %s table of node %s is nearing its limit of %d connections", is.Name, node, is.Total)
		if is.Type == store.TableFull {
			f.Severity = store.SeverityError
			f.Cause = fmt.Sprintf("node %s has refused new connections: its %s table has a limit of %d, "+
				"and refuses the clients with the most connections when it is three quarters full", node, is.Name, is.Total)
		}
		f.Advice = "open connections are not affected. On the nodes that the clients have called, `meshctl net flows` lists them. " +
			"Restart meshd on " + node + " with a higher --max-connections, or spread the clients and tasks over more nodes"
	case store.TableNoMemory:
		f.Check, f.Item, f.Severity, f.For = "connections", "memory", store.SeverityError, 0
		f.Cause, f.Advice = explainNoMemory(node, is.Total)
	case store.LimitReached:
		f.Check, f.Item, f.For = "limit", is.Name, 0
		f.Cause, f.Advice = explainLimit(node, is)
	case store.NetworkBehind:
		f.Check, f.Severity, f.Cause = "data plane", store.SeverityError, fmt.Sprintf("node %s does not apply the changes of network %s", node, is.Name)
		f.Advice = "its connections may go to tasks that have ended. On " + node + ", `meshctl net check` shows what is wrong"
		f.CausedBy = []string{check.ID(store.KindNode, n.ID, "proxy", "")}
	case store.NodeCloned:
		at, _ := netip.ParseAddr(is.Name) // a node may report any text
		f.Check, f.For, f.Cause = "clone", 0, fmt.Sprintf("the machine at %s is a copy of node %s, so it runs no tasks", at.WithZone(""), node)
		f.Advice = fmt.Sprintf("if it is the original and was only cut off, it may have newer data: then switch the other machine off, "+
			"and use the command swarm reconnect. Otherwise, on the machine at %s, run `meshctl swarm leave --force`. That erases its "+
			"identity and its copy of the swarm, but no named volume. With a hostname of its own, it can join as a new node",
			at.WithZone(""))
	case store.AddressLost:
		at, _ := netip.ParseAddr(is.Name) // likewise
		f.Check, f.Severity = "address", store.SeverityError
		f.Cause = "node " + node + " no longer has its address, so other nodes cannot reach its tasks"
		f.Advice = "bring its interface back, or on " + node + ", run `" + report.Readdress(at) + "`"
	case store.LookupsFail:
		f.Check, f.For = "name servers", 0
		f.Cause = fmt.Sprintf("most lookups of outside names by containers on node %s fail: %d of %d", node, is.Count, is.Total)
		f.Advice = "on " + node + ", check the name servers in /etc/resolv.conf, and those that its services set with --dns"
	case store.MachineFault:
		f.Check, f.Item, f.For, f.Cause = is.Name, "doctor", 2*threeSamples, fmt.Sprintf("node %s fails the check %q", node, is.Name)
		f.Advice = cmp.Or(doctor.Remedy(is.Name, node), "`meshctl doctor` says what to do")
		if is.Name == doctor.CheckTrial { // it has failed three times already
			f.Severity, f.For = store.SeverityError, 0
		}
	case store.RenewalOverdue:
		f.Check, f.Cause = "certificate", fmt.Sprintf("node %s has not renewed its certificate, which is valid until %s",
			node, is.Expires.Format(check.ExpiryLayout))
		f.Advice = "on " + node + ", `journalctl -u meshd` shows why. Check its clock, and the external CA if there is one"
	default:
		return check.Finding{}
	}
	return f
}

// explainNoMemory returns the texts for connection tables that cannot grow. limit is that of meshd in bytes, or zero if there is none.
func explainNoMemory(node string, limit int64) (cause, advice string) {
	cause = "new connections on node " + node + " have failed for lack of memory for its connection tables"
	if limit == 0 {
		return cause, "free memory on " + node + ", or give it more. `meshctl service stats` shows what uses it"
	}
	return cause + ", which count towards meshd's memory limit of " + units.BytesSize(float64(limit)),
		"on " + node + ", run `systemctl set-property meshd MemoryMax=infinity`, or raise the limit of the slice or container around meshd. " +
			"An open connection needs about 400 bytes"
}

// conditionOfHost returns the finding for the certificate of a host name.
func conditionOfHost(c *check.Case, s *store.Service, is store.Condition) (f check.Finding) {
	f.Subject, f.Check, f.Severity, f.For = check.OfService(s), "https", store.SeverityWarning, twoSamples
	f.Cause = fmt.Sprintf("the certificate for %s of service %s ", is.Name, s.Spec.Name)
	switch {
	case is.Type == store.CertificateMissing:
		f.Cause += "cannot be obtained"
	case c.Passed(is.Expires):
		f.Severity, f.Cause = store.SeverityError, f.Cause+"expired on "+is.Expires.Format(check.ExpiryLayout)
	default:
		f.Cause += "expires on " + is.Expires.Format(check.ExpiryLayout)
	}
	f.Advice = "check the name's DNS records, and that ports 80 and 443 are open. `meshctl http ls` shows the time of the next attempt"
	if is.Error == "" {
		f.Advice = fmt.Sprintf("if it comes from a secret, name a secret with a new one in the label %s. Otherwise `meshctl http ls` shows why it was not renewed", label.HTTPCertificate)
	}
	return f
}
