package table

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Watch calls changed when it has subscribed, and for each event that concerns selects. It returns when ctx ends or the kernel refuses.
func Watch(ctx context.Context, changed func(), concerns func(*nftables.MonitorEvent) bool) error {
	c, err := nftables.New(LargeBuffers())
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	monitor := nftables.NewMonitor() // of all events: the library ignores a selection (v0.3.0)
	events, err := c.AddMonitor(monitor)
	if err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = monitor.Close() })
	defer stop()
	changed()
	for e := range events { // closed with the monitor
		if e.Error == nil && concerns(e) {
			changed()
		}
	}
	if ctx.Err() == nil {
		return fmt.Errorf("watch nftables: the kernel closed the subscription")
	}
	return nil
}

// Generation returns the number of the last transaction of nftables. It is never zero.
func Generation() (uint32, error) {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return 0, fmt.Errorf("nftables: %w", err)
	}
	defer c.Close()
	const header = 4 // struct nfgenmsg
	answers, err := c.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETGEN, Flags: netlink.Request},
		Data:   make([]byte, header),
	})
	if err != nil {
		return 0, fmt.Errorf("nftables: read the generation: %w", err)
	}
	for _, m := range answers {
		if len(m.Data) < header {
			continue
		}
		attributes, err := netlink.NewAttributeDecoder(m.Data[header:])
		if err != nil {
			return 0, fmt.Errorf("nftables: read the generation: %w", err)
		}
		attributes.ByteOrder = binary.BigEndian
		for attributes.Next() {
			if attributes.Type() == unix.NFTA_GEN_ID {
				return attributes.Uint32(), attributes.Err()
			}
		}
	}
	return 0, errors.New("nftables: the kernel returned no generation")
}
