package ebpf

import (
	"fmt"
	"testing"
)

// A backend whose node refuses a client by network policy has not failed.
func TestProhibitedIsNoFailure(t *testing.T) {
	const other = "10.1.0.4"
	r := newRig(t)
	r.setService(ejecting(3), backend(bad), backend(good))
	w := r.watch()
	for i := range 20 {
		client := fmt.Sprintf("10.1.0.9:%d", 20000+i)
		first := tcp(client, vip+":80", syn)
		switch got := r.container(net1, first); {
		case got.dst.Addr().String() == good:
			r.tunnel(net1, nodeB, tcp(good+":80", client, syn|ack))
		case i < 10:
			reset := tcp(bad+":80", client, rst|ack)
			reset.window = 0x6d70
			is(t, "reset", r.tunnel(net1, nodeB, reset), forwarded+5, vip+":80", client)
		default:
			prohibited := icmpError(bad, got.frame)
			prohibited.icmpCode = 13
			r.tunnel(net1, nodeB, prohibited)
			r.pass(3)
			r.container(net1, first)
		}
	}
	// A later report proves that all earlier ones have been read.
	r.setService(ejecting(3), backend(bad), backend(good), backend(other))
	for i := range 30 {
		r.call(30000+i, func(to string) uint8 {
			if to == other {
				return rst | ack
			}
			return syn | ack
		})
	}
	if s := w.await(t, "refusals"); s.Addr.String() != other {
		t.Errorf("reported %+v, want only %s", w.suspects(), other)
	}
}
