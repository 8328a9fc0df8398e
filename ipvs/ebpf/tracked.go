package ebpf

import (
	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/ipvs"
)

// The structures of bpf/tracked.h, with the same names.
type (
	flowKey struct {
		Src, Dst         addr
		Sport, Dport     port
		Proto, Direction uint8
		_                uint16
		VNI              uint32
	}
	flow struct {
		Src, Dst, Entry           addr
		Sport, Dport, BackendPort port
		Flags                     uint16
		Ifindex, Service, Seen    uint32
		Awaited                   [4]byte // network byte order
		Tracking                  conntable.Tracking
	}
	enteredKey struct {
		Flow  flowKey
		Entry addr
	}
	socketKey struct {
		Socket           uint64
		Addr             addr
		Port             port
		Proto, Direction uint8
		_                uint32
	}
	socketPeer struct {
		Addr               addr
		Port, BackendPort  port
		Service, VNI, Seen uint32
	}
	useKey struct {
		Backend        backendKey
		Client, Called addr
		VNI            uint32
		Port           port
		Proto, Origin  uint8
	}
	use struct {
		Tracked, Open                    int32
		Period, Begun, BegunBefore, Used uint32
		User                             addr
	}
)

// The values of enum direction.
const (
	forwardFlow = 0
	reverseFlow = 1
	enteredFlow = 2
)

// The flags of a flow.
const (
	flowIngress   = 1
	flowFromLo    = 2
	flowContainer = 4
	flowClosing   = 8
	flowAccepted  = 16
	flowServed    = 32
	flowLate      = 64
	flowReset     = 128
	flowReturn    = 256
	flowAssured   = 2048
	flowShared    = 8192
	flowHeld      = 16384

	flowOrigin = flowIngress | flowFromLo | flowContainer
)

func (k flowKey) isUDP() bool { return ipvs.Protocol(k.Proto) == ipvs.UDP }

// opposite returns the key of the other entry of the connection k, f.
func (f flow) opposite(k flowKey) flowKey {
	return flowKey{Src: f.Dst, Dst: f.Src, Sport: f.Dport, Dport: f.Sport, Proto: k.Proto, Direction: k.Direction ^ reverseFlow, VNI: k.VNI}
}

func (f flow) fromOutside() bool { return f.Flags&flowOrigin == flowIngress }

// admit notes in the forward entry of a UDP flow when the packet filter last accepted it. See ADMITTED_AT in bpf/published.h.
func (f *flow) admit(second uint32) { f.Tracking.FarFin, f.Tracking.NearFin = second, 0 }

// relayed reports whether the connection has entered at another node. It then has no forward entry here.
func (f flow) relayed() bool { return f.Entry != addr{} }

// ended and open are has_ended and is_open of the programs, for a reverse entry.
func (f flow) ended() bool { return f.Flags&flowReset != 0 || f.Tracking.Closed() }

func (f flow) open(k flowKey) bool {
	if k.isUDP() {
		return true
	}
	if f.Flags&flowAssured == 0 || f.ended() || f.Tracking.Near&conntable.Fin != 0 {
		return false
	}
	return f.Flags&flowClosing == 0 || f.Tracking.Closing()
}
