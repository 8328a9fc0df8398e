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
	return m, true
}

// tap is a place where messages are received.
type tap struct {
	// ifindex and protocol are those of packetFilter. The message begins at offset.
	ifindex  int
	protocol uint16
	offset   int
	// note records a message. It also gets the whole packet.
	note func(a *Arrival, m message, packet []byte)
}

func noteAccepted(a *Arrival, m message, _ []byte) {
	a.Small, a.Full, a.Size = a.Small || !m.full, a.Full || m.full, m.size
}

// exchange calls send for each peer repeatedly until ctx ends, and returns what the taps have received from each of them.
func exchange(ctx context.Context, local netip.Addr, taps []tap, send map[netip.Addr]func(round int, full bool)) (map[netip.Addr]Arrival, error) {
	var mu sync.Mutex
	arrived := make(map[netip.Addr]Arrival, len(send))
	for peer := range send {
		arrived[peer] = Arrival{}
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, t := range taps {
		group.Go(func() error {
			return t.receive(ctx, func(m message, packet []byte) {
				mu.Lock()
				defer mu.Unlock()
				// Others can send such packets too, and this machine may forward those for other nodes.
				if a, known := arrived[m.from]; known && (!m.to.IsValid() || m.to == local.WithZone("")) {
					t.note(&a, m, packet)
					arrived[m.from] = a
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
	return arrived, group.Wait()
}

// receive calls got for each message until ctx ends.
func (t tap) receive(ctx context.Context, got func(m message, packet []byte)) error {
	word := binary.BigEndian.Uint32([]byte(magic))
	s, err := openReceiver(packetFilter{Ifindex: t.ifindex, Protocol: t.protocol, Offset: uint32(t.offset), Word: word})
	if err != nil {
		return err
	}
	defer s.Close()
	buf := make([]byte, 1<<16)
	for ctx.Err() == nil {
		n, err := s.Next(buf, sendInterval)
		if err != nil {
			return err
		}
		if m, ok := parseMessage(buf[min(t.offset, n):n]); ok {
			got(m, buf[:n])
		}
	}
	return nil
}
