package probe

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/tick"
)

// Arrival says which packets of a peer this node has accepted.
type Arrival struct {
	// Small says that short packets arrive, Full that packets as large as the peer's link allows do.
	Small, Full bool
	// Size is the size of the peer's full packets in bytes, or zero if nothing arrived.
	Size int
	// Source is the source address with which the peer's tunnel packets reached this machine, whether they were accepted or not. It
	// is unset if none did.
	Source netip.Addr `json:",omitzero"`
	// LosesTCP says that the peer has also sent TCP with an offloaded checksum, and that this did not arrive intact.
	LosesTCP bool `json:",omitempty"`
}

// seen is what has arrived so far.
type seen struct {
	Arrival
	// announced counts the full packets whose sender also sends TCP.
	announced int
	tcp       bool
}

// String describes the arrival for people.
func (a Arrival) String() string {
	switch {
	case a.Full:
		return fmt.Sprintf("packets of %d bytes arrive", a.Size)
	case a.Small:
		return fmt.Sprintf("small packets arrive, those of %d bytes do not", a.Size)
	}
	return "nothing arrives"
}

// sendInterval is the pause between two packets of the same size to the same peer.
const sendInterval = 200 * time.Millisecond

// magic begins a message.
const magic = "meshd reaches "

// message is the data of a packet. Earlier versions read the same format, and send it without the field to.
type message struct {
	from netip.Addr
	// size is the size of the sender's full packets, and full says whether this is one.
	size int
	full bool
	// to is read by send_probe in datapath/bpf/from_outside.h.
	to netip.Addr
	// withTCP says that the sender also sends the packets of tcp.go.
	withTCP bool
}

// appendTo appends the message to b, and zeros until b has a length.
func (m message) appendTo(b []byte, length int) []byte {
	from, to, full := m.from.As16(), m.to.As16(), byte(0)
	if m.full {
		full = 1
	}
	b = append(append(b, magic...), from[:]...)
	b = append(binary.BigEndian.AppendUint32(b, uint32(m.size)), full)
	b = append(b, to[:]...)
	if m.withTCP {
		b = append(b, 1)
	}
	return append(b, make([]byte, max(0, length-len(b)))...)
}

func parseMessage(b []byte) (m message, ok bool) {
	const short = 16 + 4 + 1
	if b, ok = bytes.CutPrefix(b, []byte(magic)); !ok || len(b) < short {
		return m, false
	}
	m = message{from: netip.AddrFrom16([16]byte(b)).Unmap(), size: int(binary.BigEndian.Uint32(b[16:])), full: b[20] == 1}
	if b = b[short:]; len(b) >= 16 && [16]byte(b) != [16]byte{} {
		m.to = netip.AddrFrom16([16]byte(b)).Unmap()
	}
	m.withTCP = len(b) > 16 && b[16] == 1
	return m, true
}

// tap is a place where messages are received.
type tap struct {
	// ifindex and protocol are those of packetFilter. The message begins at offset.
	ifindex  int
	protocol uint16
	offset   int
	// note records a message. It also gets the whole packet.
	note func(a *seen, m message, p received)
}

func noteAccepted(a *seen, m message, _ received) {
	a.Small, a.Full, a.Size = a.Small || !m.full, a.Full || m.full, m.size
	if m.full && m.withTCP {
		a.announced++
	}
}

// exchange calls send for each peer repeatedly until ctx ends, and returns what the taps have received from each of them.
func exchange(ctx context.Context, local netip.Addr, taps []tap, send map[netip.Addr]func(round int, full bool)) (map[netip.Addr]Arrival, error) {
	var mu sync.Mutex
	arrived := make(map[netip.Addr]*seen, len(send))
	for peer := range send {
		arrived[peer] = &seen{}
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, t := range taps {
		group.Go(func() error {
			return t.receive(ctx, func(m message, packet received) {
				mu.Lock()
				defer mu.Unlock()
				// Others can send such packets too, and this machine may forward those for other nodes.
				if a, known := arrived[m.from]; known && (!m.to.IsValid() || m.to == local.WithZone("")) {
					t.note(a, m, packet)
				}
			})
		})
	}
	for _, send := range send {
		group.Go(func() error {
			for round := 0; ctx.Err() == nil; round++ {
				send(round, false)
				send(round, true)
				tick.Sleep(ctx, sendInterval)
			}
			return nil
		})
	}
	err := group.Wait()
	all := make(map[netip.Addr]Arrival, len(arrived))
	for peer, a := range arrived {
		a.LosesTCP = a.announced > 1 && !a.tcp // TCP was sent between the two
		all[peer] = a.Arrival
	}
	return all, err
}

// receive calls got for each message until ctx ends.
func (t tap) receive(ctx context.Context, got func(m message, p received)) error {
	word := binary.BigEndian.Uint32([]byte(magic))
	s, err := openReceiver(packetFilter{Ifindex: t.ifindex, Protocol: t.protocol, Offset: uint32(t.offset), Word: word})
	if err != nil {
		return err
	}
	defer s.Close()
	buf := make([]byte, 1<<16)
	for ctx.Err() == nil {
		p, err := s.Next(buf, sendInterval)
		if err != nil {
			return err
		}
		if m, ok := parseMessage(p.data[min(t.offset, len(p.data)):]); ok {
			got(m, p)
		}
	}
	return nil
}
