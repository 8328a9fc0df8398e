package wireguard

import (
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
	"golang.zx2c4.com/wireguard/conn"

	"github.com/meshd/meshd/overlay/nft"
)

// unsegmented sends each packet by itself, for kernels that would damage a batch (UDP_SEGMENT).
type unsegmented struct{ conn.Bind }

// Send implements conn.Bind.
func (b unsegmented) Send(packets [][]byte, to conn.Endpoint) error {
	for i := range packets {
		if err := b.Bind.Send(packets[i:i+1], to); err != nil {
			return err
		}
	}
	return nil
}

// segmenting sends a batch as one, except in two cases. Its packets may exceed the MTU of the path, and the kernel fragments only single
// datagrams. Or a rule changes their source (nft.SourceTable), which gives a batch a wrong checksum if the card computes none.
type segmenting struct {
	conn.Bind
	asking  rate.Sometimes
	hasRule atomic.Bool
}

func newSegmenting(b conn.Bind) *segmenting {
	return &segmenting{Bind: b, asking: rate.Sometimes{Interval: time.Second}}
}

// Send implements conn.Bind. Receivers drop the packets that arrive twice.
func (b *segmenting) Send(packets [][]byte, to conn.Endpoint) error {
	if len(packets) > 1 {
		b.asking.Do(func() {
			_, there, _ := nft.SenderOf() // without nftables there is no rule
			b.hasRule.Store(there)
		})
	}
	if !b.hasRule.Load() {
		if err := b.Bind.Send(packets, to); !errors.Is(err, unix.EMSGSIZE) && !errors.Is(err, unix.EINVAL) {
			return err
		}
	}
	return unsegmented{b.Bind}.Send(packets, to)
}
