package dataplane

import (
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/observe"
)

func TestPortsOfTheEngineMoveHere(t *testing.T) {
	for process, moves := range map[string]bool{"docker-proxy (process 7)": true, "dockerd (process 8)": true, "nginx (process 9)": false, "a process": false} {
		if isEngineProcess(process) != moves {
			t.Errorf("%s is of the engine: %v, want %v", process, !moves, moves)
		}
	}
}

// A port held by a process other than the engine counts as in use, also when the engine is in a Docker swarm.
func TestPortsInUse(t *testing.T) {
	h := hostPorts{sockets: func() ([]observe.Socket, error) {
		return []observe.Socket{{Protocol: ipvs.TCP, Addr: netip.MustParseAddrPort("0.0.0.0:80")}, {Protocol: ipvs.TCP, Addr: netip.MustParseAddrPort("127.0.0.1:81")}}, nil
	}}
	for _, h.besideSwarm = range []bool{false, true} {
		for port, free := range map[uint32]bool{80: false, 81: true, 82: true} {
			if err := h.free([]swarm.PortConfig{{PublishedPort: port, Protocol: "tcp"}}); (err == nil) != free {
				t.Errorf("port %d, beside a swarm: %v: error %v, want free: %v", port, h.besideSwarm, err, free)
			}
		}
	}
}

// The check runs at every task start, and most tasks publish no host port.
func TestNoPortsNeedNoSockets(t *testing.T) {
	h := hostPorts{sockets: func() ([]observe.Socket, error) {
		t.Error("listed all sockets")
		return nil, nil
	}}
	if err := h.free(nil); err != nil {
		t.Error(err)
	}
}
