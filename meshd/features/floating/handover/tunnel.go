package handover

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/overlay/nft"
)

// tunnel carries packets between the holder of an address and former holders that it cannot reach on a link. Rules copy the packets into a device.
// They travel in the body of a request, each after its length in two bytes.
type tunnel struct {
	carrier *Carrier

	// Carrier.applying guards the rest.
	device  *os.File
	index   int
	ended   bool
	reading sync.WaitGroup
}

// queueLength is the number of packets that wait for a node. Further ones are dropped.
const queueLength = 1024

func (c *Carrier) needsTunnel() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.moves {
		if len(m.tunnelFormer())+len(m.tunnelHolder()) > 0 {
			return true
		}
	}
	return false
}

// tunnelFormer returns the former holders behind the tunnel.
func (m *move) tunnelFormer() (nodes []string) {
	for node, r := range m.Relays {
		if r.Tunnel {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// tunnelHolder returns the holder, if this node drains through the tunnel.
func (m *move) tunnelHolder() []string {
	if m.Drain == nil || m.Drain.Via.IsValid() {
		return nil
	}
	return []string{m.Drain.To}
}

// set opens or closes the device, and returns its index or zero.
func (t *tunnel) set(open bool) (index int, err error) {
	switch open = open && !t.ended; {
	case open && t.device == nil:
		if t.device, t.index, err = openDevice(); err != nil {
			return 0, fmt.Errorf("create device %s: %w", deviceName, err)
		}
		t.reading.Go(t.read)
	case !open && t.device != nil:
		t.device.Close()
		t.reading.Wait()
		t.device, t.index = nil, 0
	}
	return t.index, nil
}

func (t *tunnel) end() {
	t.carrier.applying.Lock()
	defer t.carrier.applying.Unlock()
	t.ended = true
	_, _ = t.set(false) // only opening fails
}

// read sends the packets of the device to their nodes until it is closed.
func (t *tunnel) read() {
	var senders sync.WaitGroup
	defer senders.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	queues, buffer := map[string]chan []byte{}, make([]byte, math.MaxUint16)
	for {
		n, err := t.device.Read(buffer)
		if err != nil {
			return
		}
		var nodes []string
		from, to := addressesOf(buffer[:n])
		t.carrier.withState(to, func(m *move) { nodes = m.tunnelFormer() })
		t.carrier.withState(from, func(m *move) { nodes = append(nodes, m.tunnelHolder()...) })
		for _, node := range nodes {
			if queues[node] == nil {
				queue := make(chan []byte, queueLength)
				queues[node] = queue
				senders.Go(func() { t.send(ctx, node, queue) })
			}
			select {
			case queues[node] <- append(binary.BigEndian.AppendUint16(nil, uint16(n)), buffer[:n]...):
			default:
			}
		}
	}
}

// send keeps a request to a node open until ctx ends.
func (t *tunnel) send(ctx context.Context, node string, queue chan []byte) {
	for again := true; again; again = tick.Sleep(ctx, quickPause) {
		ctx, cancel := context.WithCancel(ctx)
		if body, err := t.carrier.post(ctx, node, pathPackets, &queueReader{queue: queue, done: ctx.Done()}); err == nil {
			body.Close()
		}
		cancel()
	}
}

// queueReader reads from a queue until done is closed.
type queueReader struct {
	queue chan []byte
	done  <-chan struct{}
	rest  []byte
}

// Read implements io.Reader.
func (q *queueReader) Read(into []byte) (n int, err error) {
	for n < len(into) && (n == 0 || len(q.queue) > 0) {
		if len(q.rest) == 0 {
			select {
			case q.rest = <-q.queue:
			case <-q.done:
				return n, io.EOF
			}
		}
		copied := copy(into[n:], q.rest)
		n, q.rest = n+copied, q.rest[copied:]
	}
	return n, nil
}

// ServeHTTP receives the packets of a node. It accepts those to an address from its holder, and those from an address from its former holders.
func (t *tunnel) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	out := rawSockets{}
	defer out.close()
	in, buffer, caller := bufio.NewReader(r.Body), make([]byte, math.MaxUint16), bulk.Caller(r)
	for {
		packet, err := readPacket(in, buffer)
		if err != nil {
			return
		}
		var request, response bool
		from, to := addressesOf(packet)
		t.carrier.withState(to, func(m *move) { request = slices.Contains(m.tunnelHolder(), caller) })
		t.carrier.withState(from, func(m *move) { response = slices.Contains(m.tunnelFormer(), caller) })
		if request {
			out.send(packet, to, nft.HandoverRequest)
		} else if response {
			out.send(packet, to, nft.HandoverResponse)
		}
	}
}

func readPacket(r io.Reader, buffer []byte) ([]byte, error) {
	_, err := io.ReadFull(r, buffer[:2])
	packet := buffer[:binary.BigEndian.Uint16(buffer)]
	if err == nil {
		_, err = io.ReadFull(r, packet)
	}
	return packet, err
}

// addressesOf returns the addresses in an IP header, or zeros.
func addressesOf(packet []byte) (from, to netip.Addr) {
	switch {
	case len(packet) >= 20 && packet[0]>>4 == 4:
		return netip.AddrFrom4([4]byte(packet[12:])), netip.AddrFrom4([4]byte(packet[16:]))
	case len(packet) >= 40 && packet[0]>>4 == 6:
		return netip.AddrFrom16([16]byte(packet[8:])), netip.AddrFrom16([16]byte(packet[24:]))
	}
	return from, to
}
