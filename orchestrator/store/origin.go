package store

import "github.com/moby/moby/api/types/swarm"

// KindOrigin is the kind of Origin.
const KindOrigin Kind = "origin"

// Origin says where the files of a Compose project come from. It outlasts the stack, as its volumes do.
type Origin struct {
	swarm.Meta
	Stack string
	// Directory has the path of a git repository on its server, and that of the project in it.
	Directory string
}

// Kind implements Object.
func (*Origin) Kind() Kind { return KindOrigin }

// Key implements Object.
func (o *Origin) Key() string       { return o.Stack }
func (o *Origin) meta() *swarm.Meta { return &o.Meta }
func (o *Origin) clone() Object     { c := *o; return &c }

// Origin returns the origin of a stack, or nil if none was recorded.
func (v *View) Origin(stack string) *Origin { return originTable.in(v).get(stack) }
