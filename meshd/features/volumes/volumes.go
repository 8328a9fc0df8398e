// Package volumes lets users manage the volumes of all nodes. It lists and releases volumes, moves them between nodes, and exports and
// imports their data. It also reports their problems, and lists what remains on a drained node. See docs/volumes.md for the manual.
//
// This package has the handlers (routes.go), the checks and the metrics. Moves and imports are stored operations (store.VolumeOp), which
// the leader carries out by sending orders to the nodes. meshd/features/backups builds on this feature, and adds backups and restores as
// further operations.
//
//   - Package volumesapi declares the endpoints.
//   - Package operations runs the operations on the leader.
//   - Package disk carries out the orders on each node.
//   - Package mirror copies a directory tree incrementally.
//   - Package archive writes and reads tar files.
//
// The commands ("meshctl volume" and "meshctl node drain") are in cmd/meshctl/volumes.
//
// The core keeps the stored types (orchestrator/store/volume.go), and keeps tasks with their data. orchestrator/volumes records which
// service owns which copy, and its DESIGN.md lists all safeguards for data. orchestrator/leader/scheduler places tasks, and starts the
// moves of a drain. orchestrator/leader/services/volumes.go stops and starts tasks during an operation.
package volumes

import (
	"context"
	"log/slog"
	"net/http"
	"path/filepath"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/volumes/archive"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent/runner"
	"github.com/meshd/meshd/orchestrator/store"
)

// Machine has the data of this machine's volumes.
type Machine struct {
	Disk *disk.Node
	// archives passes exports and imports on to other nodes.
	archives archive.Streams
}

// Open returns a Machine. protect keeps volumes in use, so that no prune removes them while their tasks are stopped.
func Open(r *runner.Runtime, cluster *node.Current, stateDir string, protect Protector, log *slog.Logger) *Machine {
	return &Machine{Disk: disk.New(disk.Config{
		Engine: r.Store, Journal: filepath.Join(stateDir, "volumes.json"), Peers: cluster, Protect: protect, Logger: log,
	})}
}

// Protector is disk.Config.Protect.
type Protector = func(ctx context.Context, volumes []string) (release func(), err error)

// Feature returns the feature. m is nil in a daemon without an engine.
func Feature(m *Machine) feature.Feature {
	f, archives := feature.Feature{Checks: allChecks, Metrics: newMetrics(), Manager: extendManager}, &archive.Streams{}
	if m != nil {
		archives, f.Node = &m.archives, m.openNode
		f.Calls = func(calls *http.ServeMux) { calls.Handle(disk.OrderPath, m.Disk) }
	}
	f.Routes = func(api feature.API) []wire.Route {
		return handlers{node: api.Node, engine: api.Engine, archives: archives}.routes()
	}
	return f
}

// extendManager lets the leader carry out operations. Backups add their kinds to the part operations.Actions.
func extendManager(m *feature.Manager) {
	disks := disk.Client{Nodes: m.Nodes}
	s := operations.NewServer(operations.Config{Store: m.Store, Disks: disks, Leader: m.Leader, Log: m.Log})
	s.Register(m.Server)
	actions := operations.Actions{store.MoveVolumes: operations.Move(), store.ImportVolumes: archive.Import(disks)}
	m.Parts = append(m.Parts, s, actions)
	m.Lead("volume operations", func(ctx context.Context, term store.Proposer) error { return s.Lead(ctx, term, actions) })
}

// openNode serves the data of volumes to other nodes.
func (m *Machine) openNode(n feature.Node) feature.NodePart {
	n.Bulk.Handle("GET "+disk.PeerPath, http.HandlerFunc(m.Disk.ServePeer))
	n.Bulk.Handle(archive.StreamsPath, &m.archives)
	return feature.NodePart{}
}
