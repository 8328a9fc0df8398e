package conntable

// Tracking is struct tracking: the state of a connection.
type Tracking struct {
	FarFin, NearFin, Expected uint32
	Far, Near                 Sent
	Account                   uint16
}

// Sent says what one end of a TCP connection has sent.
type Sent uint8

// The bits of Sent, as in tcp.h.
const (
	Fin Sent = 1 << iota
	LastAck
	Reset
	LikelyReset
	DoubtfulReset
	Nothing
)

// Closed reports whether the connection can carry no more data.
func (t Tracking) Closed() bool {
	return (t.Far|t.Near)&(Reset|LikelyReset) != 0 || t.Far&t.Near&LastAck != 0
}

// Closing reports whether either end has sent a FIN or a reset.
func (t Tracking) Closing() bool { return (t.Far|t.Near)&^Nothing != 0 }

// Part returns the part of the table in which the connection is.
func (t Tracking) Part() Part { return Part(t.Account / clients % parts) }

// Expiring is the account for an entry that user space adds, if it will expire soon. It does not count towards the limit.
const Expiring = uint16(Queued) * clients

// Times after which a silent connection expires, in seconds. An established one never does.
const (
	// ResetTime is for connections that a container has reset, and TimeWait for other closed ones. Both are those of Linux.
	ResetTime, TimeWait = 10, 60
	// IdleTime is for UDP flows (RFC 4787 REQ-5) and handshakes.
	IdleTime = 120
)

// Expired reports whether a TCP connection that has been silent for so many seconds may be removed.
func (t Tracking) Expired(idle int32) bool {
	switch {
	case (t.Far|t.Near)&Reset != 0:
		return idle > ResetTime
	case t.Closed():
		return idle > TimeWait
	}
	return t.Part() != Established && idle > IdleTime
}

// MayGoStale reports whether an end of an established connection may drop its socket without another packet.
func (t Tracking) MayGoStale() bool { return t.Part() == Established && t.Far|t.Near != 0 }
