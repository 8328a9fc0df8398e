package observe

import (
	"cmp"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/stats"
	"github.com/meshd/meshd/orchestrator/store"
)

// managerDescs describes the metrics of managers. Those of the cluster come from the leader only.
type managerDescs struct {
	watched, nodeLag                              *metric.Desc
	leading, hasLeader, contact, commits          *metric.Desc
	term, last, commit, applied, members          *metric.Desc
	problems, problem                             *metric.Desc
	nodes, nodeDown                               *metric.Desc
	tasks, pending, pendingAge, scheduling, start *metric.Desc
	wanted, running, failures, update             *metric.Desc
}

func newManagerDescs() managerDescs {
	return managerDescs{
		watched: metric.Gauge("nodes_watched", "Nodes that have their session with this manager."),
		nodeLag: metric.Gauge("network_node_lag_seconds",
			"How long the node has not acknowledged a change of the network to this manager; absent if it has acknowledged all.",
			"network", "node"),
		leading:   metric.Gauge("raft_leading", "1 if this manager is the leader."),
		hasLeader: metric.Gauge("raft_has_leader", "1 if this manager knows a leader."),
		contact:   metric.Gauge("raft_last_contact_seconds", "Time since this manager last heard from the leader; absent on the leader."),
		commits: metric.Histogram("raft_commit_duration_seconds",
			"Time until a change was stored by a majority of the managers and applied, measured by the leader."),
		term:    metric.Gauge("raft_term", "Current raft term."),
		last:    metric.Gauge("raft_last_index", "Last entry in this manager's log."),
		commit:  metric.Gauge("raft_commit_index", "Last entry that a majority of the managers has."),
		applied: metric.Gauge("raft_applied_index", "Last entry applied to this manager's store."),
		members: metric.Gauge("raft_members", "Managers of the swarm."),

		problems: metric.Gauge("problems", "Open problems that are not silenced.", "severity"),
		problem: metric.Gauge("problem",
			"1 for each of the most urgent open problems, or 0 if it is silenced.", "id", "severity", "reason", "kind", "name", "stack"),

		nodes: metric.Gauge("cluster_nodes", "Nodes of the cluster.", "role", "state", "availability"),
		nodeDown: metric.Gauge("cluster_node_down",
			"1 for each node that is not ready; absent for others.", "node", "role", "availability"),
		tasks:   metric.Gauge("cluster_tasks", "Tasks of all services, including those that have exited and are still listed.", "state"),
		pending: metric.Gauge("cluster_pending_tasks", "Tasks that should run but have no node yet."),
		pendingAge: metric.Gauge("cluster_pending_task_age_seconds",
			"Time since the creation of the oldest task that should run but has no node yet; 0 if there is none."),
		scheduling: metric.Histogram("task_scheduling_duration_seconds", "Time from the creation of a task until it has a node."),
		start:      metric.Histogram("task_start_duration_seconds", "Time from the creation of a task until it runs."),

		wanted:  metric.Gauge("service_tasks_wanted", "Tasks of the service that should run now.", "service"),
		running: metric.Gauge("service_tasks_running", "Tasks of the service that run and should run.", "service"),
		failures: metric.Counter("service_task_failures_total",
			"Tasks of the service that failed or were rejected by their node.", "service"),
		update: metric.Gauge("service_update",
			"1 for the state of the service's last update; absent if there was none.", "service", "state"),
	}
}

// raft sends the metrics of one manager.
func (d *managerDescs) raft(s metric.Sink, v View, m Member, now time.Time) {
	s.Value(d.watched, float64(len(m.Watched)))
	names := nodeLabels(v.Nodes)
	for _, l := range m.Lags {
		s.Value(d.nodeLag, now.Sub(l.Since).Seconds(), v.networkName(l.Network), cmp.Or(names[l.Node], l.Node))
	}
	s.Value(d.leading, metric.Bool(m.Raft.Leading))
	s.Value(d.hasLeader, metric.Bool(m.Raft.Leader != ""))
	if !m.Raft.Leading && !m.Raft.LastContact.IsZero() {
		s.Value(d.contact, now.Sub(m.Raft.LastContact).Seconds())
	}
	s.Histogram(d.commits, m.Raft.Commits)
	s.Value(d.term, float64(m.Raft.Term))
	s.Value(d.last, float64(m.Raft.LastIndex))
	s.Value(d.commit, float64(m.Raft.CommitIndex))
	s.Value(d.applied, float64(m.Raft.AppliedIndex))
	s.Value(d.members, float64(m.Raft.Members))
}

// cluster sends the metrics of the whole cluster.
func (d *managerDescs) cluster(s metric.Sink, v View, c *stats.Stats, now time.Time) {
	d.clusterNodes(s, v, c.Nodes)
	for state, n := range c.Tasks {
		s.Value(d.tasks, float64(n), string(state))
	}
	s.Value(d.pending, float64(c.Pending))
	age := 0.0
	if !c.PendingSince.IsZero() {
		age = now.Sub(c.PendingSince).Seconds()
	}
	s.Value(d.pendingAge, age)
	s.Histogram(d.scheduling, c.Scheduling)
	s.Histogram(d.start, c.Start)
	for _, svc := range c.Services {
		s.Value(d.wanted, float64(svc.Wanted), svc.Name)
		s.Value(d.running, float64(svc.Running), svc.Name)
		s.Count(d.failures, svc.Failures, svc.Name)
		if svc.Update != "" {
			s.Value(d.update, 1, svc.Name, string(svc.Update))
		}
	}
}

// maxProblemSeries limits the series of open problems, and those of silenced ones.
const maxProblemSeries = 200

func (d *managerDescs) problemList(s metric.Sink, all report.Problems) {
	counts, series := map[string]int{}, map[bool]int{}
	for _, p := range all {
		active := p.SilencedUntil.IsZero()
		if active {
			counts[p.Severity]++
		}
		if series[active]++; series[active] <= maxProblemSeries {
			s.Value(d.problem, metric.Bool(active), p.ID, p.Severity, p.Reason, p.Subject.Kind, p.Subject.Name, p.Subject.Stack)
		}
	}
	for _, severity := range []store.Severity{store.SeverityError, store.SeverityWarning, store.SeverityNote} {
		s.Value(d.problems, float64(counts[string(severity)]), string(severity))
	}
}

// nodeGroup is the key by which nodes are counted.
type nodeGroup struct {
	role         swarm.NodeRole
	state        swarm.NodeState
	availability swarm.NodeAvailability
}

// clusterNodes counts the nodes. Groups without nodes are sent, too, so that alerts can compare them with zero.
func (d *managerDescs) clusterNodes(s metric.Sink, v View, nodes []*store.Node) {
	groups := map[nodeGroup]int{}
	for _, role := range []swarm.NodeRole{swarm.NodeRoleManager, swarm.NodeRoleWorker} {
		for _, state := range []swarm.NodeState{swarm.NodeStateReady, swarm.NodeStateDown} {
			groups[nodeGroup{role, state, swarm.NodeAvailabilityActive}] = 0
		}
	}
	names := nodeLabels(v.Nodes)
	for _, n := range nodes {
		g := nodeGroup{n.Spec.Role, n.Status.State, n.Spec.Availability}
		groups[g]++
		if g.state != swarm.NodeStateReady {
			s.Value(d.nodeDown, 1, cmp.Or(names[n.ID], n.ID), string(g.role), string(g.availability))
		}
	}
	for g, n := range groups {
		s.Value(d.nodes, float64(n), string(g.role), string(g.state), string(g.availability))
	}
}
