package wireguard

import (
	"errors"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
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
