package dispatcher

import (
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// handleAcks reads the acknowledgements of a node while its session is open.
func (d *Dispatcher) handleAcks(w http.ResponseWriter, r *http.Request) {
	node := rpc.Peer(r.Context()).NodeID
	acks, err := rpc.NewReceiver(w, r)
	if err == nil {
		defer acks.Close()
	}
	for err == nil && d.sessionOf(node) != nil {
		var a protocol.Ack
		if err = acks.Next(&a); err == nil {
			err = d.recordAck(node, a)
		}
	}
	d.cfg.Logger.Debug("acknowledgement stream ended", "node", node, "reason", err)
}

// recordAck records an acknowledgement. It rejects one that names more networks than a node can be
// on.
func (d *Dispatcher) recordAck(node string, a protocol.Ack) error {
	if err := checkAck(a); err != nil {
		d.liveness.Heartbeat(node)
		d.warn(node, "acknowledgement rejected", "error", err)
		return err
	}
	a.PolicyError = protocol.Printable(protocol.Truncate(a.PolicyError, protocol.MaxPolicyError))
	d.liveness.Ack(node, a)
	return nil
}

func checkAck(a protocol.Ack) error {
	if len(a.Networks) > protocol.MaxAckNetworks {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "an acknowledgement may name no more than %d networks", protocol.MaxAckNetworks)
	}
	for id := range a.Networks {
		if !store.IsID(id) { // other characters may take several bytes each in the relay to the leader
			return rpc.Errorf(errdefs.ErrInvalidArgument, "an acknowledgement names a network with the invalid ID %.100q", id)
		}
	}
	return nil
}
