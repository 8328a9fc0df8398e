package volumes

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import "github.com/meshd/meshd/orchestrator/protocol"

// replyFor07 sets the flag without which a node of release 0.7 refuses to prune volumes.
func replyFor07(reply protocol.VolumeReply) protocol.VolumeReply {
	reply.Protects = true
	return reply
}
