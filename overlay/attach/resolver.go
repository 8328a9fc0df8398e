package attach

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/calls"
)

// The engine writes each container's /etc/resolv.conf and names its own DNS server there. While a container is on the mesh network, rules
// in its network namespace send these queries to the node's resolver.

const (
	// sandboxPoll is how often the driver looks for a container's network namespace. Engines before version 28 create it after Join, and call
	// the driver no more. From then until the container's process starts, they run more than a dozen programs.
	sandboxPoll = 2 * time.Millisecond
	// sandboxTimeout limits the wait, because an engine that crashes does not delete its endpoints.
	sandboxTimeout = 10 * time.Minute
	// resumePoll and resumeAttempts are the same for the endpoints of an earlier driver. After a reboot, none of them has a container.
	resumePoll, resumeAttempts = 250 * time.Millisecond, 40
)

// errNoNamespace means that a container has not started yet, or has ended.
var errNoNamespace = errors.New("the container has no network namespace")

// redirectQueries redirects the queries of a container that joins the mesh network, now or as soon as it has a network namespace.
func (d *Driver) redirectQueries(e endpoint) error {
	if err := d.redirect(e); !errors.Is(err, errNoNamespace) {
		return err
	}
	d.waiting.Go(func() {
		err := errNoNamespace
		for began := time.Now(); errors.Is(err, errNoNamespace) && time.Since(began) < sandboxTimeout; err = d.redirect(e) {
			if _, exists := d.store.endpoint(e.ID); !exists || !d.pause(sandboxPoll) {
				return
			}
		}
		d.logRedirect(e, err)
	})
	return nil
}

// redirectRunning redirects the queries of containers that joined under an earlier driver, which may have ended before they started.
func (d *Driver) redirectRunning(left []endpoint) {
	for range resumeAttempts {
		left = slices.DeleteFunc(left, func(e endpoint) bool {
			err := errNoNamespace
			if _, exists := d.store.endpoint(e.ID); exists && d.pause(0) {
				err = d.redirect(e)
			}
			if errors.Is(err, errNoNamespace) {
				return false
			}
			d.logRedirect(e, err)
			return true
		})
		if len(left) == 0 || !d.pause(resumePoll) {
			return
		}
	}
}

// pause waits for some time, and reports whether the driver still runs.
func (d *Driver) pause(duration time.Duration) bool {
	select {
	case <-d.stopped:
		return false
	case <-time.After(duration):
		return true
	}
}

func (d *Driver) logRedirect(e endpoint, err error) {
	if err != nil {
		d.cfg.Logger.Error("container cannot resolve the cluster's names", "task", e.TaskID, "error", err)
	}
}

// Reconfine applies Config.Confiner to a task's container, if that runs.
func (d *Driver) Reconfine(task string) error {
	for _, e := range d.store.endpoints(func(e endpoint) bool { return e.Mesh && e.TaskID == task }) {
		d.confining.Lock()
		err := d.redirectLocked(e)
		d.confining.Unlock()
		if err != nil && !errors.Is(err, errNoNamespace) {
			return err
		}
	}
	return nil
}

func (d *Driver) redirect(e endpoint) error {
	d.confining.RLock()
	err := d.redirectLocked(e)
	d.confining.RUnlock()
	if err == nil {
		d.announce(e)
	}
	return err
}

func (d *Driver) announce(e endpoint) {
	if d.watcher != nil {
		d.watcher.NamespaceChanged(e.TaskID)
	}
}

// Namespace returns the path of the network namespace of a task's container, or "" if it has none.
func (d *Driver) Namespace(task string) string {
	for _, e := range d.store.endpoints(func(e endpoint) bool { return e.Mesh && e.TaskID == task }) {
		if ns, err := d.namespace(e); err == nil {
			_ = ns.Close()
			return ns.Name()
		}
	}
	return ""
}

func (d *Driver) redirectLocked(e endpoint) error {
	ns, err := d.namespace(e)
	if err != nil {
		return err
	}
	defer ns.Close()
	for _, gateway := range d.store.gateways(e.NetworkID) {
		if gateway.Is4() {
			return redirectIn(ns, e.Addrs[0].Addr(), gateway, d.cfg.Confiner != nil && d.cfg.Confiner.Confined(e.TaskID))
		}
	}
	return errors.New("the ingress network has no IPv4 gateway")
}

// redirectIn adds the rules to a container's network namespace. With the engine's userns-remap, the kernel may refuse the usual ones.
func redirectIn(ns *os.File, own, resolver netip.Addr, confined bool) error {
	if err := nft.RedirectQueries(ns, own, resolver, confined); !errors.Is(err, os.ErrPermission) {
		return err
	}
	if err := nft.TranslateQueries(ns, own, resolver, confined); err != nil {
		return err
	}
	return link.RouteLoopback(ns)
}

// restoreQueries gives the queries of a container that leaves the mesh network back to the engine, and ends the redirect of its calls.
func (d *Driver) restoreQueries(e endpoint) error {
	ns, err := d.namespace(e)
	if errors.Is(err, errNoNamespace) {
		return nil
	}
	if err != nil {
		return err
	}
	defer ns.Close()
	return errors.Join(nft.RestoreQueries(ns), calls.Restore(ns))
}

// Dialer connects from the network namespaces of containers.
type Dialer interface {
	DialEngineResolver(ctx context.Context, container netip.Addr, network string) (net.Conn, error)
	DialFrom(ctx context.Context, container netip.Addr, network string, server netip.AddrPort) (net.Conn, error)
}

// OpenDialer returns a Dialer for the containers of a driver that has ended. dir is its Config.Dir.
func OpenDialer(dir string) (Dialer, error) {
	s, err := openStore(dir)
	if err != nil {
		return nil, err
	}
	return &Driver{store: s}, nil
}

// DialEngineResolver connects to the engine's DNS server in the container that has an address on the mesh network. network is "udp" or "tcp".
func (d *Driver) DialEngineResolver(ctx context.Context, container netip.Addr, network string) (net.Conn, error) {
	from := netip.AddrPortFrom(nft.EngineResolver, 0) // not redirected
	dialer := net.Dialer{LocalAddr: net.UDPAddrFromAddrPort(from)}
	if network == "tcp" {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(from)
	}
	return d.dial(ctx, container, dialer, network, netip.AddrPortFrom(nft.EngineResolver, 53))
}

// DialFrom connects to a server from the container that has an address on the mesh network.
func (d *Driver) DialFrom(ctx context.Context, container netip.Addr, network string, server netip.AddrPort) (net.Conn, error) {
	return d.dial(ctx, container, net.Dialer{}, network, server)
}

func (d *Driver) dial(ctx context.Context, container netip.Addr, dialer net.Dialer, network string, to netip.AddrPort) (net.Conn, error) {
	for _, e := range d.store.endpoints(func(e endpoint) bool {
		return e.Mesh && slices.ContainsFunc(e.Addrs, func(p netip.Prefix) bool { return p.Addr() == container })
	}) {
		ns, err := d.namespace(e)
		if errors.Is(err, errNoNamespace) {
			continue
		}
		if err != nil {
			return nil, err
		}
		conn, err := link.Dial(ctx, ns, dialer, network, to)
		_ = ns.Close()
		return conn, err
	}
	return nil, errNoNamespace
}

// namespace opens the network namespace of an endpoint's container, or returns errNoNamespace.
func (d *Driver) namespace(e endpoint) (*os.File, error) {
	if e.Sandbox == "" && d.cfg.Overlay != nil {
		ns, err := d.cfg.Overlay.Namespace(e.VNI, e.Addrs[0].Addr())
		if ns == nil && err == nil {
			err = errNoNamespace
		}
		return ns, err
	}
	ns, err := os.Open(e.Sandbox)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoNamespace
	}
	if err != nil {
		return nil, err
	}
	var stat unix.Statfs_t
	if unix.Fstatfs(int(ns.Fd()), &stat) != nil || stat.Type != unix.NSFS_MAGIC { // the engine creates an empty file first
		_ = ns.Close()
		return nil, errNoNamespace
	}
	return ns, nil
}
