package observe

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/stats"
	"github.com/meshd/meshd/orchestrator/stats/histogram"
	"github.com/meshd/meshd/orchestrator/store"
)

func clusterNode(id string, role swarm.NodeRole, state swarm.NodeState) *store.Node {
	n := &store.Node{}
	n.ID, n.Spec.Role, n.Spec.Availability, n.Status.State = id, role, swarm.NodeAvailabilityActive, state
	return n
}

func someDurations(d ...time.Duration) histogram.Snapshot {
	h := histogram.New(time.Second, 10*time.Second)
	for _, d := range d {
		h.Observe(d)
	}
	return h.Snapshot()
}

func TestMetricsOfTheLeader(t *testing.T) {
	f := twoNodes()
	f.member.Raft.Commits = someDurations(20 * time.Millisecond)
	f.member.Cluster = &stats.Stats{
		Nodes: []*store.Node{
			clusterNode("a", swarm.NodeRoleManager, swarm.NodeStateReady), clusterNode("b", swarm.NodeRoleWorker, swarm.NodeStateDown),
			clusterNode("c", swarm.NodeRoleWorker, swarm.NodeStateDown),
		},
		Services: []stats.Service{{Name: "web", Wanted: 3, Running: 2, Failures: 7, Update: swarm.UpdateStatePaused}, {Name: "db"}},
		Tasks:    map[swarm.TaskState]int{swarm.TaskStateRunning: 2, swarm.TaskStatePending: 1},
		Pending:  1, PendingSince: time.Unix(940, 0),
		Scheduling: someDurations(time.Second), Start: someDurations(2*time.Second, time.Minute),
	}
	got := scrape(t, f.observer(t).Metrics())
	for _, line := range []string{
		`meshd_cluster_nodes{availability="active",role="manager",state="ready"} 1`, `meshd_cluster_nodes{availability="active",role="manager",state="down"} 0`,
		`meshd_cluster_nodes{availability="active",role="worker",state="down"} 2`,
		`meshd_cluster_node_down{availability="active",node="node2",role="worker"} 1`, `meshd_cluster_node_down{availability="active",node="c",role="worker"} 1`,
		`meshd_cluster_tasks{state="running"} 2`, `meshd_cluster_pending_tasks 1`, `meshd_cluster_pending_task_age_seconds 60`,
		`meshd_task_scheduling_duration_seconds_bucket{le="1"} 1`, `meshd_task_start_duration_seconds_bucket{le="10"} 1`, `meshd_task_start_duration_seconds_sum 62`,
		`meshd_service_tasks_wanted{service="web"} 3`, `meshd_service_tasks_running{service="web"} 2`, `meshd_service_task_failures_total{service="web"} 7`,
		`meshd_service_update{service="web",state="paused"} 1`, `meshd_service_tasks_wanted{service="db"} 0`,
		`meshd_raft_commit_duration_seconds_sum 0.02`,
	} {
		if !strings.Contains(got, line+"\n") {
			t.Errorf("missing: %s", line)
		}
	}
	for _, absent := range []string{`meshd_service_update{service="db"`, `meshd_cluster_node_down{availability="active",node="node1"`, "meshd_raft_last_contact_seconds"} {
		if strings.Contains(got, absent) {
			t.Errorf("there is %s", absent)
		}
	}
}

func TestSeriesOfProblemsAreBounded(t *testing.T) {
	f := twoNodes()
	f.member.Cluster = &stats.Stats{}
	for i := range 1000 {
		f.member.Problems = append(f.member.Problems, report.OpenProblem{ID: fmt.Sprint(i), Severity: "error", Reason: "crash_loop", Subject: report.Subject{Kind: "service", Name: "web", Stack: "shop"}})
	}
	f.member.Problems[0].SilencedUntil = time.Unix(2000, 0)
	got := scrape(t, f.observer(t).Metrics())
	const labels = `kind="service",name="web",reason="crash_loop",severity="error",stack="shop"}`
	for _, line := range []string{`meshd_problems{severity="error"} 999`, `meshd_problems{severity="warning"} 0`, `{id="0",` + labels + " 0", `{id="1",` + labels + " 1"} {
		if !strings.Contains(got, line+"\n") {
			t.Errorf("missing: %s", line)
		}
	}
	if n := strings.Count(got, "meshd_problem{"); n != maxProblemSeries+1 {
		t.Errorf("%d series, want %d and the silenced one", n, maxProblemSeries)
	}
}

// A sum over all managers must count each service once.
func TestFollowersHaveNoMetricsOfTheCluster(t *testing.T) {
	f := twoNodes()
	f.member.Raft.Leading, f.member.Raft.LastContact = false, time.Unix(998, 0)
	got := scrape(t, f.observer(t).Metrics())
	if !strings.Contains(got, "meshd_raft_last_contact_seconds 2\n") || strings.Contains(got, "meshd_cluster_") || strings.Contains(got, "meshd_service_tasks") {
		t.Errorf("metrics of a follower:\n%s", got)
	}
}

// BenchmarkScrapeOfTheLeader reads the metrics of a cluster with 1,000 nodes and 10,000 services.
func BenchmarkScrapeOfTheLeader(b *testing.B) {
	f := twoNodes()
	f.member.Cluster = &stats.Stats{}
	for i := range 1000 {
		id := fmt.Sprint("n", i)
		f.view.Nodes = append(f.view.Nodes, protocol.Node{ID: id, Hostname: id})
		f.member.Cluster.Nodes = append(f.member.Cluster.Nodes, clusterNode(id, swarm.NodeRoleWorker, swarm.NodeStateReady))
	}
	for i := range 10_000 {
		f.member.Cluster.Services = append(f.member.Cluster.Services, stats.Service{Name: fmt.Sprint("s", i), Wanted: 10, Running: 10, Update: swarm.UpdateStateCompleted})
	}
	o := f.observer(b)
	for b.Loop() {
		scrape(b, o.Metrics())
	}
}
