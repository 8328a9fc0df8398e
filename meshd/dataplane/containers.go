package dataplane

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// Containers are the containers that are attached to an overlay. The type implements conntable.Containers.
type Containers struct{ overlay *overlay.Overlay }

// ContainersOf returns the containers of an overlay.
func ContainersOf(o *overlay.Overlay) Containers { return Containers{o} }

// Ended reports whether no container of this node has the address, or routes for it.
func (c Containers) Ended(vni uint32, container netip.Addr) bool {
	return c.overlay.Ended(vni, container)
}

var errUnknown = errors.New("the container may have connections without sockets")

// Sockets visits the TCP connections of a container. It reports whether those are all that the container has.
func (c Containers) Sockets(vni uint32, container netip.Addr, visit func(local, remote netip.AddrPort)) (complete bool) {
	entered, err := c.inside(vni, container, func() error {
		if !endsConnections(container) {
			return errUnknown
		}
		diag, err := sockdiag.Open()
		if err != nil {
			return err
		}
		defer diag.Close()
		sockets, err := diag.Connections()
		for _, s := range sockets {
			visit(s.Local, s.Remote)
		}
		return err
	})
	return entered && err == nil
}

// Probe makes a container reset those of the connections that it does not have. Each has the local end first.
//
// It leaves out those whose source the container translates. Their sockets have other addresses, and a probe would not be translated,
// so the kernel would reset a live connection. If they are unknown, it probes nothing.
func (c Containers) Probe(vni uint32, container netip.Addr, connections [][2]netip.AddrPort) error {
	_, err := c.inside(vni, container, func() error {
		translated, err := nft.SourceTranslated()
		if err != nil {
			return err
		}
		return sockdiag.Probe(container, slices.DeleteFunc(connections, func(ends [2]netip.AddrPort) bool { return translated[ends] }))
	})
	return err
}

// inside calls f in the network namespace of a container, unless that has ended or is on another node.
func (c Containers) inside(vni uint32, container netip.Addr, f func() error) (entered bool, err error) {
	ns, err := c.overlay.Namespace(vni, container)
	if ns == nil {
		return false, err
	}
	defer ns.Close()
	return true, link.InContainer(ns, f)
}
