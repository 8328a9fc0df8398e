package node

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/wireguard"
)

// encryptionKeys returns this node's public keys.
func (n *Node) encryptionKeys() []protocol.EncryptionKey {
	keys, _ := n.cfg.Keys()
	var out []protocol.EncryptionKey
	for _, k := range keys {
		out = append(out, protocol.EncryptionKey{Epoch: k.Epoch, Key: k.Key[:], Port: k.Port, MappedPort: n.mappedPort(k.Epoch)})
	}
	return out
}

// announceKeys reports new keys of this node to the managers. told contains the keys that they already have.
func (n *Node) announceKeys(ctx context.Context, told []wireguard.PublicKey) error {
	for {
		keys, changed := n.cfg.Keys()
		if !slices.Equal(keys, told) {
			told = keys
			n.Agent.Announce()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// AwaitRegistration waits for some seconds until a new manager has stored its keys and its trust. Each changes the version of the node,
// which would fail a client's first update of it.
func (n *Node) AwaitRegistration(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for done := false; !done && tick.Sleep(ctx, 20*time.Millisecond); {
		applied, _ := n.cfg.Dataplane.AppliedRevisions() // the first view creates the keys
		keys, id := n.encryptionKeys(), n.Record().NodeID
		n.Manager.Store().View(func(v *store.View) {
			own := v.Node(id)
			done = len(applied) > 0 && own != nil && own.Description.TLSInfo.TrustRoot != "" &&
				slices.EqualFunc(own.Keys, keys, func(a store.EncryptionKey, b protocol.EncryptionKey) bool { return bytes.Equal(a.Key, b.Key) })
		})
	}
}
