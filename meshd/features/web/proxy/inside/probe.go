package inside

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/calls"
)

// Probe returns an error unless an address accepts connections from the caller. The server does not notice, because a reset takes the
// place of the last packet of the handshake.
func (c *Caller) Probe(ctx context.Context, to netip.AddrPort) error {
	enter := socketIn(c.ns, 0)
	d := net.Dialer{Control: func(network, address string, raw syscall.RawConn) error {
		err := enter(network, address, raw)
		closed := raw.Control(func(fd uintptr) {
			err = cmp.Or(err, unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0),
				unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}))
		})
		return cmp.Or(closed, err)
	}}
	conn, err := d.DialContext(ctx, "tcp", to.String())
	if err == nil {
		conn.Close()
	}
	return err
}

// SetClosed makes the kernel refuse connections to some destinations, and ends those that are open. Requests in flight continue.
func (c *Caller) SetClosed(ports []netip.AddrPort) error {
	if c.closedKnown && slices.Equal(ports, c.closed) {
		return nil
	}
	err := calls.SetClosed(c.ns, ports)
	if c.closed, c.closedKnown = ports, err == nil; err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, to := range ports {
		c.retire(to)
	}
	return nil
}

// Blocked reports whether the container's own firewall keeps it from the listeners, although it may reach the tasks.
func (c *Caller) Blocked() bool { return c.blocked.Load() }

// checkFirewall starts the check for Blocked if it is due. Containers set up their firewalls early, so the pauses grow.
func (c *Caller) checkFirewall(calls []netip.AddrPort) {
	const shortest, longest, limit = 2 * time.Second, time.Minute, 3 * time.Second
	if time.Since(c.checked) < min(shortest+time.Since(c.opened)/4, longest) {
		return
	}
	c.checked = time.Now()
	i := slices.IndexFunc(calls, func(to netip.AddrPort) bool { return c.cfg.Task(to).IsValid() && !slices.Contains(c.closed, to) })
	if i < 0 {
		c.blocked.Store(false)
		return
	}
	reaches := func(to netip.AddrPort) bool {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		return c.Probe(ctx, to) == nil
	}
	to, task := calls[i], c.cfg.Task(calls[i])
	go func() { c.blocked.Store(!reaches(to) && reaches(task)) }()
}
