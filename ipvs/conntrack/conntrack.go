// Package conntrack reads and writes the kernel's connection tracking, so that translated connections can move between nodes.
package conntrack

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ti-mo/conntrack"
	"github.com/ti-mo/netfilter"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
)

// Entry is a tracked connection.
type Entry struct {
	ipvs.Connection
	Mark uint32
	// OneWay entries match only the client's packets, so that another entry can have the responses.
	OneWay bool
	// Lifetime ends the entry although it is in use.
	Lifetime time.Duration
	// Strict says that the kernel checks TCP's windows, for which it must see both directions. Add ignores it.
	Strict bool
}

// Values of linux/netfilter/nf_conntrack_tcp.h.
const (
	tcpEstablished, tcpTimeWait = 3, 7
	// liberal is IP_CT_TCP_FLAG_BE_LIBERAL, and the same as a mask.
	liberal = 0x0808
	// closeInit is IP_CT_TCP_FLAG_CLOSE_INIT in the same form.
	closeInit = 0x0404
)

// oneWayZone has the responses of one-way entries. No packet is in this zone.
const oneWayZone = 109

// Table is the connection tracking of a network namespace.
type Table struct {
	conn *conntrack.Conn
	raw  *netfilter.Conn
	// timeouts has the short and the long timeout that a packet gives an open connection, in seconds.
	timeouts map[ipvs.Protocol][2]uint32
}

// With calls do with the table of the caller's network namespace.
func With(do func(*Table) error) (err error) {
	t := &Table{timeouts: map[ipvs.Protocol][2]uint32{
		ipvs.TCP: {timeout("tcp_timeout_unacknowledged", 300), timeout("tcp_timeout_established", 5*24*60*60)},
		ipvs.UDP: {timeout("udp_timeout", 30), timeout("udp_timeout_stream", 120)},
	}}
	if t.conn, err = conntrack.Dial(nil); err == nil {
		defer t.conn.Close()
		t.raw, err = netfilter.Dial(nil)
	}
	if err == nil {
		defer t.raw.Close()
		err = do(t)
	}
	if err != nil {
		return fmt.Errorf("connection tracking: %w", err)
	}
	return nil
}

// Each returns the connections for which step succeeds. It stops at the first error.
func Each(list []ipvs.Connection, step func(*Table, ipvs.Connection) (bool, error)) (done []ipvs.Connection, err error) {
	if len(list) == 0 {
		return nil, nil
	}
	err = With(func(t *Table) error {
		for _, c := range list {
			if ok, err := step(t, c); err != nil {
				return err
			} else if ok {
				done = append(done, c)
			}
		}
		return nil
	})
	return done, err
}

// Forget deletes the entries of connections.
func Forget(list []ipvs.Connection) error {
	_, err := Each(list, func(t *Table, c ipvs.Connection) (bool, error) { return false, t.Delete(c.Protocol, c.Client, c.To) })
	return err
}

func timeout(name string, usual uint32) uint32 {
	text, _ := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_" + name)
	if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 32); err == nil {
		return uint32(n)
	}
	return usual
}

// List returns the connections to an address, and those that leave with it as their source. It reads zone 0 and the given ones.
func (t *Table) List(a netip.Addr, zones ...uint16) (list []Entry, err error) {
	flows, err := t.conn.Dump(nil)
	for i := range flows {
		if e := t.entryOf(&flows[i]); (e.To.Addr() == a || e.Source.Addr() == a) && e.Valid() && (flows[i].Zone == 0 || slices.Contains(zones, flows[i].Zone)) {
			list = append(list, e)
		}
	}
	return list, err
}

// Get returns the entry of the connection that a client has opened to an address.
func (t *Table) Get(p ipvs.Protocol, client, to netip.AddrPort) (Entry, bool) {
	f, err := t.conn.Get(conntrack.NewFlow(uint8(p), 0, client.Addr(), to.Addr(), client.Port(), to.Port(), 0, 0))
	e := t.entryOf(&f)
	return e, err == nil && e.Client == client && e.To == to
}

func (t *Table) entryOf(f *conntrack.Flow) Entry {
	e := Entry{Mark: f.Mark, OneWay: f.TupleReply.Zone == oneWayZone}
	e.Protocol, e.Phase = ipvs.Protocol(f.TupleOrig.Proto.Protocol), ipvs.Open
	e.Client, e.To = ends(f.TupleOrig)
	e.Backend, e.Source = ends(f.TupleReply)
	if f.Status.FixedTimeout() {
		e.Lifetime = time.Duration(f.Timeout+1) * time.Second // the kernel rounds down
	}
	short, full := t.timeouts[e.Protocol][0], t.timeouts[e.Protocol][1]
	if f.Timeout <= short && (e.Protocol == ipvs.TCP || !f.Status.Assured()) {
		full = short
	}
	e.Idle = time.Duration(full-min(f.Timeout, full)) * time.Second
	if tcp := f.ProtoInfo.TCP; tcp != nil {
		e.Strict = tcp.OriginalFlags&liberal == 0
		switch { // the kernel removes these entries soon, so they count as active
		case tcp.State < tcpEstablished:
			e.Phase, e.Idle = ipvs.Opening, 0
		case tcp.State >= tcpTimeWait:
			e.Phase, e.Idle = ipvs.Closed, 0
		case tcp.State > tcpEstablished:
			e.Phase, e.Idle = ipvs.Closing, 0
		}
	}
	return e
}

func ends(t conntrack.Tuple) (from, to netip.AddrPort) {
	return netip.AddrPortFrom(t.IP.SourceAddress, t.Proto.SourcePort), netip.AddrPortFrom(t.IP.DestinationAddress, t.Proto.DestinationPort)
}

// Update sets the mark of an entry, and stops checking its windows. A missing entry is no error.
func (t *Table) Update(e Entry) error {
	attrs := []netfilter.Attribute{tuple(attrOriginal, e.Protocol, e.Client, e.To), number(attrMark, e.Mark)}
	if e.Protocol == ipvs.TCP {
		attrs = append(attrs, tcpInfo(liberal))
	}
	return ignoreMissing(t.send(messageNew, 0, e.To.Addr(), attrs...))
}

// Delete removes the entry that a packet would match, in either direction. A missing entry is no error.
func (t *Table) Delete(p ipvs.Protocol, from, to netip.AddrPort) error {
	return ignoreMissing(t.send(messageDelete, 0, to.Addr(), tuple(attrOriginal, p, from, to)))
}

// Add adds an entry unless the same one exists. It returns false if another connection has its addresses.
func (t *Table) Add(e Entry) (bool, error) {
	err := t.create(e)
	if !errors.Is(err, unix.EEXIST) {
		return err == nil, err
	}
	// The entry from an earlier move may have expired just now, or be about to.
	if have, ok := t.Get(e.Protocol, e.Client, e.To); ok {
		if same := have.Translation == e.Translation; !same || have.Lifetime == 0 || have.Lifetime > e.Lifetime/2 {
			return same, nil
		}
		return true, t.Replace(e)
	}
	if err = t.create(e); errors.Is(err, unix.EEXIST) {
		return false, nil
	}
	return err == nil, err
}

// Replace adds an entry in the place of those that have its addresses. A packet may create another one meanwhile, so it tries again.
func (t *Table) Replace(e Entry) (err error) {
	const tries = 10
	for range tries {
		if err = t.Delete(e.Protocol, e.Client, e.To); err == nil && !e.OneWay {
			err = t.Delete(e.Protocol, e.Backend, e.Source)
		}
		if err == nil {
			err = t.create(e)
		}
		if !errors.Is(err, unix.EEXIST) {
			break
		}
	}
	return err
}

func ignoreMissing(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
