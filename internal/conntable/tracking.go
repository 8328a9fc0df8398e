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
	NoReply
)

// Closed reports whether the connection can carry no more data.
func (t Tracking) Closed() bool {
	return (t.Far|t.Near)&(Reset|LikelyReset) != 0 || t.Far&t.Near&LastAck != 0
}

// Closing reports whether either end has sent a FIN or a reset.
func (t Tracking) Closing() bool { return (t.Far|t.Near)&^(Nothing|NoReply) != 0 }

// Part returns the part of the table in which the connection is.
func (t Tracking) Part() Part { return Part(t.Account / clients % parts) }

// Expiring is the account for an entry that user space adds, if it will expire soon. It does not count towards the limit.
const Expiring = uint16(Queued) * clients

// Times after which a silent connection expires, in seconds.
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

// These times in seconds apply only to connections whose sockets nobody can check.
const (
	// GivenUpTime is for unacknowledged data. TCP repeats that at least every two minutes, until it gives up.
	GivenUpTime = 15 * 60
	// ForgottenTime is that of conntrack for established connections, and applies only under pressure.
	ForgottenTime = 5 * 24 * 60 * 60
)

// Abandoned reports whether such a connection may be removed after so many silent seconds.
func (t Tracking) Abandoned(idle int32, underPressure bool) bool {
	return t.Far&Nothing != 0 && idle > GivenUpTime || underPressure && idle > ForgottenTime
}

// MayGoStale reports whether an end of an established connection may drop its socket without another packet.
func (t Tracking) MayGoStale() bool { return t.Part() == Established && t.Far|t.Near != 0 }
