package overlay

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/object"
)

// Attach creates a container's interface and returns the name of the end to move into the container. It is
// idempotent. An older attachment with the same address is removed, because its container has ended without
// being detached.
func (o *Overlay) Attach(a Attachment) (peerName string, err error) {
	if err := a.check(); err != nil {
		return "", err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.desired()
	host, err := o.host(s, false)
	if err != nil {
		return "", err
	}
	for _, p := range host.ports {
		if p.ID != a.ID && p.sharesAddress(a) {
			o.cfg.Logger.Warn("replacing an attachment with the same address", "old", p.ID, "new", a.ID)
			if err := o.kernel.removePort(p.ID); err != nil {
				return "", err
			}
			delete(o.ports.attached, p.ID)
		}
	}
	if err := o.kernel.addPort(a, attachmentMTU(s, host, a)); err != nil {
		return "", err
	}
	if err := o.reconcile(false); err != nil && !o.works(a.ID) {
		return "", errors.Join(fmt.Errorf("attach %s: %w", a.ID, err), o.kernel.removePort(a.ID))
	}
	o.routes.await(s, a)
	return link.PeerName(a.ID), nil
}

// works reports whether the kernel has everything that an attachment needs. o.mu is held.
func (o *Overlay) works(id string) bool {
	ports, err := o.kernel.ports()
	if err != nil {
		return false
	}
	isolate(o.desired(), ports)
	o.desired().Exits.bind(ports, o.current, o.formerEgress)
	for _, p := range ports {
		if p.ID == id {
			return object.ContainsAll(o.current, o.cfg.Driver.port(o.desired(), p))
		}
	}
	return false
}

// Detach removes a container's interface. A missing interface is no error.
func (o *Overlay) Detach(id string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.kernel.removePort(id); err != nil {
		return err
	}
	delete(o.ports.attached, id)
	if err := o.reconcile(false); err != nil {
		// The container is detached. Run retries and reports the rest.
		o.cfg.Logger.Debug("overlay incomplete after detaching", "id", id, "error", err)
	}
	return nil
}

// Attachments lists the containers' interfaces on this node. It returns nil only if that fails.
func (o *Overlay) Attachments() []Attachment {
	o.mu.Lock()
	defer o.mu.Unlock()
	ports, err := o.kernel.ports()
	if err != nil {
		o.cfg.Logger.Warn("listing attachments failed", "error", err)
		return nil
	}
	out := make([]Attachment, 0, len(ports))
	for _, p := range ports {
		out = append(out, p.Attachment)
	}
	return out
}

// absentFor is how long Namespace and Ended cache the result that a container has no interface.
const absentFor = 50 * time.Millisecond

// Namespace opens the network namespace of the container with an address on a network. It returns nil if
// the interface is not in a container yet, or the container has ended. There may be thousands of such containers, and
// callers ask for each of them many times a second, so it does not list the interfaces for each call.
func (o *Overlay) Namespace(vni uint32, addr netip.Addr) (*os.File, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	p, err := o.findPortLocked(func(p port) bool { return p.VNI == vni && p.nsid >= 0 && p.hasAddr(addr) })
	if p == nil {
		return nil, err
	}
	return o.kernel.namespace(p.nsid)
}

// Ended reports whether no container of this node has an address on a network, or routes for it. That is unknown before the first state.
func (o *Overlay) Ended(vni uint32, addr netip.Addr) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	inRange := func(r Range) bool { return !r.Node.IsValid() && r.Prefix.Contains(addr) }
	if o.state == nil || slices.ContainsFunc(o.state.network(vni).Ranges, inRange) {
		return false
	}
	is := func(p port) bool { return p.VNI == vni && p.hasAddr(addr) }
	for _, p := range o.ports.attached { // these include interfaces that are about to be restored
		if is(p) {
			return false
		}
	}
	p, err := o.findPortLocked(is)
	return p == nil && err == nil
}

// findPortLocked returns the first of the kernel's ports that matches, or nil. Only the absence of one may come from the last listing.
func (o *Overlay) findPortLocked(is func(port) bool) (*port, error) {
	if time.Since(o.listedAt) < absentFor && !slices.ContainsFunc(o.listed, is) {
		return nil, nil
	}
	ports, err := o.kernel.ports()
	if err != nil {
		return nil, err
	}
	o.listed, o.listedAt = ports, time.Now()
	if i := slices.IndexFunc(ports, is); i >= 0 {
		return &ports[i], nil
	}
	return nil, nil
}

// ErrBadAttachment means that an attachment is incomplete or invalid.
var ErrBadAttachment = errors.New("bad attachment")

// maxVNI is the largest VXLAN network identifier (RFC 7348).
const maxVNI = 1<<24 - 1

func (a Attachment) check() error {
	switch {
	case len(a.ID) < 12:
		return fmt.Errorf("%w: ID %q is shorter than 12 characters", ErrBadAttachment, a.ID)
	case a.VNI == 0 || a.VNI > maxVNI:
		return fmt.Errorf("%w: VNI %d", ErrBadAttachment, a.VNI)
	case len(a.Addrs) == 0:
		return fmt.Errorf("%w: no address", ErrBadAttachment)
	}
	if _, err := parseMAC(a.MAC); err != nil {
		return fmt.Errorf("%w: %w", ErrBadAttachment, err)
	}
	return nil
}

// An interface's alias stores its Attachment, so that the next process finds it.
const (
	aliasPrefix = "mesh:"
	// maxAlias is the kernel's limit in bytes.
	maxAlias = 255
)

// alias is the JSON form of an Attachment in an interface's alias. The names are short because of maxAlias.
type alias struct {
	ID        string         `json:"i"`
	NetworkID string         `json:"n"`
	VNI       uint32         `json:"v"`
	Addrs     []netip.Prefix `json:"a"`
	MAC       string         `json:"m,omitempty"` // without colons; omitted if it is MACFor the first address
	TaskID    string         `json:"t,omitempty"`
	Mesh      bool           `json:"g,omitempty"`
	Internal  bool           `json:"l,omitempty"`
	NoGateway bool           `json:"r,omitempty"` // implies Mesh
}

func encodeAlias(a Attachment) (string, error) {
	short := alias(a)
	short.MAC = strings.ReplaceAll(a.MAC, ":", "")
	if len(a.Addrs) > 0 && a.MAC == MACFor(a.Addrs[0].Addr()) {
		short.MAC = ""
	}
	b, err := json.Marshal(short)
	if a.NoGateway && len(aliasPrefix)+len(b) > maxAlias {
		short.Mesh = false
		b, err = json.Marshal(short)
	}
	return aliasPrefix + string(b), err
}

// decodeAlias returns false for an alias that encodeAlias did not write.
func decodeAlias(s string) (Attachment, bool) {
	text, ok := strings.CutPrefix(s, aliasPrefix)
	if !ok {
		return Attachment{}, false
	}
	var a alias
	if err := json.Unmarshal([]byte(text), &a); err != nil || a.ID == "" {
		return Attachment{}, false
	}
	if mac, err := hex.DecodeString(a.MAC); err == nil && len(mac) == 6 {
		a.MAC = net.HardwareAddr(mac).String()
	} else if a.MAC == "" && len(a.Addrs) > 0 {
		a.MAC = MACFor(a.Addrs[0].Addr())
	}
	a.Mesh = a.Mesh || a.NoGateway
	return Attachment(a), true
}
