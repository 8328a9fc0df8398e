package announce

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
)

const (
	// Lease is how long the kernel keeps an address that is not renewed. A restart of meshd must fit into it.
	Lease = 90 * time.Second
	// RenewEvery is the age at which a lease is renewed. Each renewal wakes all programs that watch addresses.
	RenewEvery = 10 * time.Second
)

// errExpired keeps a daemon that was frozen from restoring an address, which another node has taken meanwhile.
var errExpired = errors.New("the address expired while meshd did not run")

// binding is where the kernel has an address. The zero value is nowhere. A silent address is on lo, where IPv6 does not answer for it.
// IPv4 also needs nft.SilentTable.
type binding struct {
	ifindex  int
	own      netip.Addr
	lifetime time.Duration
}

// kernel remembers what was last written.
type kernel struct {
	// silent is nil if the content of the table is not known.
	silent  map[netip.Addr]netip.Addr
	renewed map[netip.Addr]renewal
}

type renewal struct {
	binding
	at time.Time
}

// Modes returns the floating addresses that the kernel has.
func Modes() (map[netip.Addr]Mode, error) {
	have, err := link.Addrs()
	out := map[netip.Addr]Mode{}
	for _, h := range have {
		if a := h.Prefix.Addr(); h.Floating && h.Ifindex == link.Loopback {
			out[a] = Silent
		} else if h.Floating && out[a] == Absent {
			out[a] = Answering
		}
	}
	return out, err
}

// Clean removes all floating addresses from the kernel.
func Clean() error {
	_, errs := new(kernel).set(map[netip.Addr]binding{}, false)
	return joined(errs)
}

func joined(errs map[netip.Addr]error) error {
	return errors.Join(slices.Collect(maps.Values(errs))...)
}

// set makes want the only floating addresses, and modifies it. It returns those that were missing, and errors by address. The zero address
// has the general ones. With verify, it does not trust that the table is unchanged.
func (k *kernel) set(want map[netip.Addr]binding, verify bool) (added map[netip.Addr]bool, errs map[netip.Addr]error) {
	added, errs = map[netip.Addr]bool{}, map[netip.Addr]error{}
	have, err := link.Addrs()
	if err != nil {
		for a := range want {
			errs[a] = err
		}
		errs[netip.Addr{}] = err
		return added, errs
	}
	maps.DeleteFunc(want, func(a netip.Addr, b binding) bool { return b.ifindex == 0 || slices.ContainsFunc(have, configured(a)) })
	silent, general := k.silence(want, verify)
	renewed := map[netip.Addr]renewal{}
	for a, b := range want {
		last := k.renewed[a]
		if added[a] = !inPlace(have, a, b); added[a] && last.binding == b && time.Since(last.at) >= b.lifetime-time.Second {
			renewed[a], errs[a] = last, errExpired
		} else if added[a] {
			last, errs[a] = renewal{b, time.Now()}, add(a, b)
		} else if last.binding != b || b.lifetime != link.Forever && time.Since(last.at) >= RenewEvery-time.Second {
			last, errs[a] = renewal{b, time.Now()}, link.PutFloating(b.ifindex, a, b.lifetime)
		}
		if errs[a] == nil {
			renewed[a] = last
		}
	}
	k.renewed = renewed
	for _, h := range have { // afterwards, so that connections never lack their address
		if a := h.Prefix.Addr(); h.Floating && want[a].ifindex != h.Ifindex {
			errs[a] = errors.Join(errs[a], link.DeleteFloating(h.Ifindex, a))
		}
	}
	before := k.silent
	if err = k.putSilent(silent, false); err != nil {
		for a := range before {
			errs[a] = errors.Join(errs[a], err)
		}
	}
	errs[netip.Addr{}] = errors.Join(general, err)
	return added, errs
}

// silence adds the silent IPv4 addresses to the table, and returns them. If that fails, it removes them from want: to lose their
// connections is better than to answer beside the holder.
func (k *kernel) silence(want map[netip.Addr]binding, verify bool) (map[netip.Addr]netip.Addr, error) {
	silent := map[netip.Addr]netip.Addr{}
	for a, b := range want {
		if a.Is4() && b.ifindex == link.Loopback {
			silent[a] = b.own
		}
	}
	if len(silent) == 0 {
		return silent, nil
	}
	both := maps.Clone(silent)
	maps.Copy(both, k.silent)
	err := k.putSilent(both, verify)
	if err != nil {
		maps.DeleteFunc(want, func(a netip.Addr, _ binding) bool { return silent[a].IsValid() })
		clear(silent)
	}
	return silent, err
}

func (k *kernel) putSilent(silent map[netip.Addr]netip.Addr, verify bool) error {
	if k.silent != nil && maps.Equal(k.silent, silent) && !verify {
		return nil
	}
	err := nft.PutSilent(silent)
	if err == nil {
		k.silent = silent
	}
	return err
}

// inPlace reports whether the device has the address. An IPv4 address must follow the machine's own, which a DHCP client may have added
// again: the first one is the source for gateways outside of the subnet.
func inPlace(have []link.Addr, a netip.Addr, b binding) bool {
	at := slices.IndexFunc(have, func(h link.Addr) bool { return h.Ifindex == b.ifindex && h.Prefix.Addr() == a })
	own := slices.IndexFunc(have, func(h link.Addr) bool {
		return h.Ifindex == b.ifindex && !h.Floating && h.Prefix.Addr().Is4() && h.Prefix.Addr().IsGlobalUnicast()
	})
	return at >= 0 && (a.Is6() || b.ifindex == link.Loopback || own < at)
}

// add adds an address as the last one of its device, and returns when it is usable.
func add(a netip.Addr, b binding) error {
	if a.Is4() {
		_ = link.DeleteFloating(b.ifindex, a) // if that fails, only the order stays wrong
	}
	if err := link.PutFloating(b.ifindex, a, b.lifetime); err != nil {
		return err
	}
	c, err := link.OpenWithoutFrames()
	if err != nil {
		return err
	}
	defer c.Close()
	// The kernel ignores announcements of its own addresses, so this entry would be outdated after the next move.
	_ = c.DeleteNeighbour(link.Neighbour{Ifindex: b.ifindex, Addr: a})
	if a.Is4() {
		return nil
	}
	return awaitUsable(a)
}

// awaitUsable waits for the thread of the kernel that activates an IPv6 address, even without duplicate address detection.
func awaitUsable(a netip.Addr) error {
	const attempts = 12 // about four seconds
	pause := tick.Backoff{Min: time.Millisecond, Max: 2 * time.Second}
	for range attempts {
		have, err := link.Addrs()
		if err == nil && !slices.ContainsFunc(have, func(h link.Addr) bool { return h.Tentative && h.Prefix.Addr() == a }) {
			return nil
		}
		<-time.After(pause.Next())
	}
	return fmt.Errorf("address %s stays tentative", a)
}
