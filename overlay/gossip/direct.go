package gossip

import (
	"bytes"
	"context"
	"net/netip"
	"slices"

	"github.com/hashicorp/memberlist"
)

// A direct message is a user message of memberlist: a zero byte, the sender's ID, a zero byte and the content.

// maxOutbox limits the direct messages that wait to be sent. Further ones are dropped.
const maxOutbox = 256

type direct struct {
	to      string
	content []byte
}

// Listen sets the receiver of direct messages. It must not block.
func (g *Gossip) Listen(receive func(from string, message []byte)) { g.receiver.Store(&receive) }

// Send sends up to 900 bytes to a member, or to all others if to is empty. It does not block, and the message may get lost. It also
// reaches members that memberlist considers dead.
func (g *Gossip) Send(to string, message []byte) {
	select {
	case g.outbox <- direct{to, message}:
	default:
	}
}

// post sends direct messages until ctx ends.
func (g *Gossip) post(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case d := <-g.outbox:
			list := g.memberlist()
			_, members := g.settings()
			message := slices.Concat([]byte("\x00"+g.cfg.NodeID+"\x00"), d.content)
			for _, m := range members {
				if list != nil && m.Addr.IsValid() && (m.ID == d.to || d.to == "" && m.ID != g.cfg.NodeID) {
					_ = list.SendToAddress(memberlist.Address{Addr: m.Addr.String(), Name: m.ID}, message) // like a loss on the way
				}
			}
		}
	}
}

// receiveDirect reports whether a decrypted packet is a direct message. All members have the key, so it delivers the message only if it
// comes from the address of the member that it names.
func (g *Gossip) receiveDirect(plain []byte, source netip.Addr) bool {
	rest, ok := bytes.CutPrefix(plain, []byte{userMsg, 0})
	if !ok {
		return false
	}
	id, content, _ := bytes.Cut(rest, []byte{0})
	m, listed := g.gate.member(string(id))
	if receive := g.receiver.Load(); receive != nil && listed && m.Addr.Addr().Unmap().WithZone("") == source.Unmap().WithZone("") {
		(*receive)(m.ID, content)
	}
	return true
}

// Reach reports whether the kernel of a member responds before ctx ends.
func (g *Gossip) Reach(ctx context.Context, id string) bool {
	m, listed := g.gate.member(id)
	return listed && g.cfg.Reach(ctx, m.Addr)
}

// GivenUp reports whether the managers consider a node down, or do not list it.
func (g *Gossip) GivenUp(id string) bool {
	m, listed := g.gate.member(id)
	return !listed || m.GivenUp
}

// Suspect checks members at once, as if they had missed a probe. In a small cluster it checks all, since a power cut rarely stops at those
// that the caller knows.
func (g *Gossip) Suspect(ids []string) {
	for _, id := range ids {
		g.addUnanswered(id)
	}
	if _, members := g.settings(); len(members) <= maxChecks {
		for _, m := range members {
			g.addUnanswered(m.ID)
		}
	}
}
