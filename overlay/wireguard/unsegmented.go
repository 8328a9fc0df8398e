package wireguard

import "golang.zx2c4.com/wireguard/conn"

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
