package agent

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// flagSessionFor07 sets the fields without which a manager of release 0.7 sends tasks in its first format, and in smaller messages.
func flagSessionFor07(r *protocol.SessionRequest) {
	r.MaxMessage, r.Parts, r.Files = rpc.MaxMessage, true, true
}

// flagAttachFor07 sets the flag without which a manager of release 0.7 refuses to attach a container to a node-local network.
func flagAttachFor07(r *protocol.AttachRequest) { r.Local = true }
