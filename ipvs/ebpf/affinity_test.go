package ebpf

import (
	"fmt"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
)

// Clients keep their affinity after an attacker has sent SYNs from more forged addresses than the table can hold.
func TestForgedClientsKeepAffinities(t *testing.T) {
	r := newRig(t)
	state := publishedState(nodeA, ipvs.TCP, backend("10.1.0.2"), backend("10.1.0.3"), backend("10.1.0.4"))
	state.Services[0].Affinity = time.Hour
	r.set(state)
	connect := func(from string) (backend string) {
		t.Helper()
		backend = r.underlay(tcp(from, nodeA+":8080", syn)).dst.String()
		r.tunnel(mesh, nodeB, tcp(backend, from, syn|ack))
		r.underlay(tcp(from, nodeA+":8080", ack))
		return backend
	}
	client := func(i, port int) string { return fmt.Sprintf("198.51.100.%d:%d", i, port) }
	const clients = 100
	had := map[int]string{}
	for i := range clients {
		had[i] = connect(client(i, 2000))
	}
	for i := range 2 * int(r.b.objects.Affinities.MaxEntries()) {
		r.underlay(tcp(fmt.Sprintf("100.%d.%d.%d:1024", 64+i>>16, i>>8&255, i&255), nodeA+":8080", syn))
	}
	moved := 0
	for i := range clients {
		if connect(client(i, 2001)) != had[i] {
			moved++
		}
	}
	if moved > 0 {
		t.Errorf("%d of %d clients were led to another backend", moved, clients)
	}
}
