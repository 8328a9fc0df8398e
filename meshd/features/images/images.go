// Package images lets users push images into a cluster without a registry. It also decides where each node pulls an image from, and which
// nodes keep a copy. See docs/images.md for the manual.
//
// Package imagesapi declares the endpoints. The commands ("meshctl image push") are in cmd/meshctl/images.
//
// The core keeps the stored type store.Image, and moves the data. orchestrator/images serves images to other nodes, and
// orchestrator/images/transfer checks and loads them. orchestrator/images/sources is the client with which a node asks this package for a
// source. meshd/api/pinning resolves a tag to a digest during a deploy.
//
// # Pulls
//
// This package coordinates only pulls by digest. A node that lacks an image asks the leader (server.go). The first node pulls from the
// registry while the others wait, and each node that has the image then serves a few more nodes (spread.go). Nothing of this is stored. A
// new leader learns of running transfers from their heartbeats, and of finished transfers from the tasks. Without a leader, each manager
// decides alone.
//
// # Pushes
//
// meshctl uploads and pins the images that no registry has (upload.go, handlers.go). A store.Image records each of them, and the leader
// keeps several copies on different nodes (copies.go, keep.go).
//
//	GOROUTINE              STARTED BY   ENDS WITH
//	one per copy or check  server.lead  the node's answer, or the term
package images

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent/runner/pull"
	"github.com/meshd/meshd/orchestrator/images"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

// Machine has this machine's images.
type Machine struct {
	// Store receives the images that clients push.
	Store Store
	// peers serves images to other nodes, and keep makes this node keep a copy of one.
	peers *images.Server
	keep  func(ctx context.Context, image string) error
}

// Open returns a Machine. Close it when the node has stopped.
func Open(p *pull.Puller, cluster *node.Current) Machine {
	permit := func(r *http.Request, image string) error {
		return sources.Client{Call: cluster.Call}.Permit(r.Context(), image, bulk.Caller(r))
	}
	return Machine{Store: p.Images(), peers: images.NewServer(p.Images(), permit), keep: p.KeepImage}
}

// Close removes the exports of images.
func (m Machine) Close() {
	if m.peers != nil {
		m.peers.Close()
	}
}

// Feature returns the feature. m is zero in a daemon without an engine.
func Feature(m Machine) feature.Feature {
	f := feature.Feature{
		Routes:  m.routes,
		Checks:  func() []check.Check { return []check.Check{check.Cluster(nil, checkImages)} },
		Manager: extendManager,
	}
	if m.peers != nil {
		f.Calls = func(calls *http.ServeMux) { calls.Handle(pathKeep, keepHandler(m.keep)) }
		f.Node = func(n feature.Node) feature.NodePart {
			n.Bulk.Handle("/", m.peers)
			return feature.NodePart{}
		}
	}
	return f
}

func extendManager(m *feature.Manager) {
	s := newServer(serverConfig{Store: m.Store, Confirm: m.Raft.ConfirmLeader, Leader: m.Leader, Nodes: m.Nodes, Log: m.Log})
	s.register(m.Server)
	m.Lead("images", s.lead)
}
