package vpn

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/vpnfilter"
	"github.com/meshd/meshd/overlay/wellknown"
	"github.com/meshd/meshd/overlay/wireguard"
)

// Command is the first argument with which meshd starts itself to hold the namespace. The program must then call Hold.
const Command = "vpn"

// mtu is WireGuard's default, which fits an IPv6 path of 1500 bytes.
const mtu = 1420

// Hold waits until the namespace has lost its link to the node.
func Hold([]string) error {
	_ = os.WriteFile("/proc/self/comm", []byte(wellknown.VPNLink), 0) // instead of "exe"
	_, _ = io.Copy(io.Discard, os.Stdin)                              // until create has made the link
	inside, err := link.OpenWithoutFrames()
	for err == nil && !inside.Gone(wellknown.VPNLink) {
		tick.Wait(context.Background(), 2*time.Second)
	}
	return err
}

// namespace is that of the gateway, with connections to its parts.
type namespace struct {
	file *os.File
	link *link.Netlink
	wg   *wireguard.Client
}

// find returns the namespace, or nil if there is none.
func find(host *link.Netlink) (*namespace, error) {
	file, err := host.Behind(wellknown.VPNLink)
	if file == nil {
		return nil, err
	}
	return open(file)
}

func open(file *os.File) (*namespace, error) {
	ns := &namespace{file: file}
	err := link.InContainer(file, func() (err error) {
		if ns.link, err = link.OpenWithoutFrames(); err != nil {
			return err
		}
		if ns.wg, err = wireguard.Open(); err != nil {
			ns.link.Close()
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return ns, nil
}

func (ns *namespace) close() {
	ns.wg.Close()
	ns.link.Close()
	ns.file.Close()
}

func create(host *link.Netlink) (*namespace, error) {
	cmd := proc.Self(os.Args[0], Command)
	cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWNET
	linked, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	defer linked.Close()
	if err := proc.Start(cmd); err != nil {
		return nil, fmt.Errorf("create a network namespace: %w", err)
	}
	file, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", cmd.Process.Pid))
	if err != nil {
		return nil, err
	}
	if err := host.AddPair(wellknown.VPNLink, file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return open(file)
}

// filter lets the namespace forward what the rules allow.
func (ns *namespace) filter(r vpnfilter.Rules) error {
	return link.InContainer(ns.file, func() error {
		if err := vpnfilter.Put(r); err != nil {
			return err
		}
		leadsTo := map[netip.Addr]netip.Addr{}
		for _, t := range r.Targets {
			leadsTo[t.Alias] = t.Addr
		}
		// A client of UDP would keep an old translation for as long as it sends. After an error, the filter still judges it.
		_ = link.ForgetFlows(func(called, reached netip.Addr) bool { return cmp.Or(leadsTo[called], reached) != reached })
		return errors.Join(link.PutSysctl("net/netfilter/nf_conntrack_tcp_be_liberal", "1"), link.PutSysctl("net/ipv4/ip_forward", "1"))
	})
}

// connect sets up the link to the node and the tunnel, and waits until that listens.
func (ns *namespace) connect(host *link.Netlink, s State) error {
	if ns.link.Gone(wellknown.VPNTunnel) {
		if err := portIsFree(s.Port); err != nil {
			return err
		}
		err := host.PutWireGuard(wellknown.VPNTunnel, mtu)
		if errors.Is(err, link.ErrNoWireGuard) {
			err = wireguard.Start(wellknown.VPNTunnel, mtu)
		}
		if err = cmp.Or(err, host.Move(wellknown.VPNTunnel, ns.file)); err != nil {
			return err
		}
	}
	r, rest := s.Range, netip.PrefixFrom(netip.IPv4Unspecified(), 0) // with a route, the filter gets to refuse all else
	err := errors.Join(ns.admit(s), ns.link.Connect(wellknown.VPNTunnel, r.Gateway(), netip.Addr{}, r.Devices(), rest),
		ns.link.Connect(wellknown.VPNLink, r.Gateway(), netip.Addr{}, single(r.Node())...),
		host.Connect(wellknown.VPNLink, r.Node(), r.Gateway(), r.Devices()))
	// In another namespace, wireguard-go notices only once a second that its interface is up.
	for began := time.Now(); err == nil && !listens(s.Port) && time.Since(began) < 3*time.Second; {
		tick.Sleep(context.Background(), 20*time.Millisecond)
	}
	return err
}

// admit gives the tunnel its key and its peers.
func (ns *namespace) admit(s State) error {
	peers := make(map[wireguard.Key]wireguard.Peer, len(s.Peers))
	for addr, key := range s.Peers {
		peers[key] = wireguard.Peer{Allowed: []netip.Addr{addr}}
	}
	_, err := ns.wg.Put(wireguard.Device{Name: wellknown.VPNTunnel, Private: s.Key, Port: s.Port, Peers: peers})
	return err
}

// portIsFree tries the port, since wireguard-go only logs that it is taken.
func portIsFree(port uint16) error {
	syscall.ForkLock.RLock() // a new child would keep the port until it runs its program
	defer syscall.ForkLock.RUnlock()
	conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: int(port)})
	if err != nil {
		return err
	}
	return conn.Close()
}

func listens(port uint16) bool {
	sockets, _ := os.ReadFile("/proc/thread-self/net/udp") // without it, the caller only waits longer
	return bytes.Contains(sockets, fmt.Appendf(nil, ": 00000000:%04X ", port))
}
