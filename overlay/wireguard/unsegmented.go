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

// fragmenting repeats a batch packet by packet if these exceed the MTU of the path. The kernel fragments only single datagrams.
type fragmenting struct{ conn.Bind }

// Send implements conn.Bind. Receivers drop the packets that arrive twice.
func (b fragmenting) Send(packets [][]byte, to conn.Endpoint) error {
	err := b.Bind.Send(packets, to)
	if errors.Is(err, unix.EMSGSIZE) || errors.Is(err, unix.EINVAL) {
		return unsegmented(b).Send(packets, to)
	}
	return err
}

// rewritten sends each packet by itself while a rule changes their source (nft.SourceTable). If the card computes no checksums, nftables
// would give a batch a wrong one.
type rewritten struct {
	conn.Bind
	asking  rate.Sometimes
	hasRule atomic.Bool
}

func newRewritten(b conn.Bind) *rewritten {
	return &rewritten{Bind: b, asking: rate.Sometimes{Interval: time.Second}}
}

// Send implements conn.Bind.
func (b *rewritten) Send(packets [][]byte, to conn.Endpoint) error {
	if len(packets) > 1 {
		b.asking.Do(func() {
			_, there, _ := nft.SenderOf() // without nftables there is no rule
			b.hasRule.Store(there)
		})
	}
	if b.hasRule.Load() {
		return unsegmented{b.Bind}.Send(packets, to)
	}
	return b.Bind.Send(packets, to)
}
