package dispatcher

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/dispatcher/attachments"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// FuzzReports sends arbitrary reports. What managers store must be valid in the raft log and in
// snapshots, because otherwise all managers stop.
func FuzzReports(f *testing.F) {
	for _, text := range []string{
		`{"Updates":[{"TaskID":"t","Status":{"State":"running","Message":"started","Err":"é\ud800","Timestamp":"2020-01-02T03:04:05+24:00",
			"ContainerStatus":{"ContainerID":"00000000000000000000000000000000000000000000000000000000000000aa","PID":1,"ExitCode":-1},
			"PortStatus":{"Ports":[{"Protocol":"tcp","TargetPort":80,"PublishedPort":8080,"PublishMode":"host"}]}}}]}`,
		`{"Description":{"Hostname":"h","Platform":{"OS":"linux"},"Resources":{"NanoCPUs":1,"GenericResources":[{},{"NamedResourceSpec":{"Kind":"gpu","Value":"a"}}]},
			"Engine":{"EngineVersion":"1","Labels":{"a":"b"},"Plugins":[{"Type":"Volume","Name":"local"}]},"TLSInfo":{"TrustRoot":"x"},"CSIInfo":[{"AccessibleTopology":{"Segments":{"a":"b"}}}]},
			"DataAddr":"fe80::1%eth0","Direct":true,"Stopping":true,"Keys":[{"Epoch":1,"Key":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=","Port":1}]}`,
		`{"Containers":[{"TaskID":"0000000000000000000000000","ContainerID":"00000000000000000000000000000000000000000000000000000000000000ab","Name":"c","Running":true,
			"Networks":[{"ID":"att","Addrs":["10.1.0.7/24","::ffff:10.1.0.7/120"],"Aliases":["a"]}],"Ports":[{"Protocol":"tcp","PublishMode":"host","PublishedPort":1}]}],"Partial":true}`,
		`{"TaskID":"0000000000000000000000000","Name":"c","ContainerID":"00000000000000000000000000000000000000000000000000000000000000ac",
			"Networks":[{"Target":"att","Addrs":["10.1.0.9"],"Aliases":["a"]}]}`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		w := newTestCluster(t)
		w.Add(dispatchertest.Task("t", "web", "n1", 9, swarm.TaskStateAssigned))
		w.Change(func(tx *store.Tx) {
			n := dispatchertest.Network("att", 4098, "10.1.0.0/24", false)
			n.Spec.Attachable = true
			tx.Create(n)
		})
		d := New(Config{Config: liveness.Config{Store: w.Store, Proposer: w.Proposer}})
		w.storeAll(text, d)
		var snapshot bytes.Buffer
		if err := w.Store.Snapshot()(&snapshot); err != nil {
			t.Fatalf("snapshot: %v", err)
		}
		if err := store.New().Restore(&snapshot); err != nil {
			t.Fatalf("restore: %v", err)
		}
	})
}

// storeAll stores a text as each kind of report and request that it can be decoded as.
func (w *testCluster) storeAll(text []byte, d *Dispatcher) {
	var (
		status   protocol.StatusReport
		session  protocol.SessionRequest
		attached protocol.AttachedReport
		attach   protocol.AttachRequest
	)
	if json.Unmarshal(text, &status) == nil {
		w.Change(func(tx *store.Tx) { applyReports(tx, []report{{node: "n1", updates: status.Updates}}, time.Now()) })
	}
	if json.Unmarshal(text, &session) == nil && session.Validate() == nil {
		session.DataAddr = identity.DataAddr(session.DataAddr)
		w.Change(func(tx *store.Tx) { applyReports(tx, []report{{node: "n1", description: &session}}, time.Now()) })
	}
	if json.Unmarshal(text, &attached) == nil {
		w.Change(func(tx *store.Tx) {
			if _, err := attachments.ApplyReport(tx, "n1", attachments.LimitReport(attached), false, d.warn); err != nil {
				w.T.Error(err)
			}
		})
	}
	if json.Unmarshal(text, &attach) == nil && attachments.CheckRequest(attach) == nil {
		w.Change(func(tx *store.Tx) { attachments.Request(tx, "n1", attach, true) })
	}
}
