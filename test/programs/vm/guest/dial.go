package guest

import (
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/packets"
)

// Dial is a connection to open.
type Dial struct {
	// Namespace is a name of ip-netns(8).
	Namespace string
	Dialer    packets.Dialer
}

// Dialed describes an open connection, or why there is none.
type Dialed struct {
	Handle        Handle
	Local, Remote string
	// LostSYN is the result of packets.LostSYN.
	LostSYN bool
	Failure Failure
}

// Dial opens a connection.
func (a *Agent) Dial(d Dial, result *Dialed) error {
	return lab.InNetns(d.Namespace, func() error {
		began := time.Now()
		c, err := d.Dialer.Dial()
		result.Failure = failureOf(err)
		if err == nil {
			lost := packets.LostSYN(c, began)
			*result = Dialed{Handle: a.add(c), Local: c.LocalAddr().String(), Remote: c.RemoteAddr().String(), LostSYN: lost}
		}
		return nil
	})
}
