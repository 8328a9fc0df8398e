package feature

import (
	"context"
	"log/slog"
	"slices"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

// Node is a node that is being opened. It has a fixed role and address, and another one replaces it when they change.
type Node struct {
	ID string
	// Manager is nil on workers.
	Manager member.Control
	// Bulk carries large transfers to and from other nodes.
	Bulk     *bulk.Node
	Liveness *dataplane.Liveness
	// Connected reports whether the node is in contact with a leader. It may be called after NodePart.Start.
	Connected func() bool
	Log       *slog.Logger
}

// NodePart is a feature's part of a node. All fields are optional.
type NodePart struct {
	// Value is what the feature finds in node.Current.Parts.
	Value any
	// Start starts its loops. The node calls stop after the context and its own loops have ended.
	Start func(context.Context) (stop func())
	// Learn receives each view from a manager. It must not block.
	Learn func(agent.View)
	// Report runs during each session with a manager, until its context ends.
	Report agent.Reporter
	// Conditions returns what is wrong on this node. It is called every ten seconds.
	Conditions func(context.Context) []store.Condition
	// HandOver passes the node's work to others before it shuts down or leaves. await waits for the last clients.
	HandOver func(context.Context) (await func())
}

// NodeParts contains the parts of one node. Its methods call one hook of each.
type NodeParts []NodePart

// Start starts all parts. stop stops them in the opposite order.
func (parts NodeParts) Start(ctx context.Context) (stop func()) {
	var stops []func()
	for _, p := range parts {
		if p.Start != nil {
			stops = append(stops, p.Start(ctx))
		}
	}
	return inReverse(stops)
}

// Learn passes a view to all parts.
func (parts NodeParts) Learn(v agent.View) {
	for _, p := range parts {
		if p.Learn != nil {
			p.Learn(v)
		}
	}
}

// Reporters returns the functions that run during each session.
func (parts NodeParts) Reporters() (out []agent.Reporter) {
	for _, p := range parts {
		if p.Report != nil {
			out = append(out, p.Report)
		}
	}
	return out
}

// Conditions returns the conditions of all parts.
func (parts NodeParts) Conditions(ctx context.Context) (out []store.Condition) {
	for _, p := range parts {
		if p.Conditions != nil {
			out = append(out, p.Conditions(ctx)...)
		}
	}
	return out
}

// HandOver lets all parts hand their work over.
func (parts NodeParts) HandOver(ctx context.Context) (await func()) {
	var waits []func()
	for _, p := range parts {
		if p.HandOver != nil {
			waits = append(waits, p.HandOver(ctx))
		}
	}
	return inReverse(waits)
}

func inReverse(all []func()) func() {
	return func() {
		for _, f := range slices.Backward(all) {
			f()
		}
	}
}
