// Package forwardapi defines the protocol of "meshctl forward", which carries TCP connections from a laptop to tasks.
//
//	client ── TCP ──► meshctl ══ HTTP/2 ══► manager ── tunnel ──► node ── TCP ──► task
//
// meshctl upgrades one API connection to HTTP/2, because each new connection over ssh needs a login. In this session, each TCP connection
// is a request. The manager chooses a task and copies bytes. meshctl and the node send the data in HTTP's chunked encoding, whose last
// chunk stands for a FIN. A stream that ends without the last chunk becomes a TCP reset, so that the receiver cannot mistake truncated data
// for complete data.
package forwardapi

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"time"
)

const (
	// Path starts a session. In the session, Path/TARGET checks a target with GET, and connects to it with POST.
	Path = "/mesh/forward"
	// Protocol is the value of the header Upgrade.
	Protocol = "mesh-forward"
	// ConnectTimeout is how long a new connection waits for a manager, and then for a task.
	ConnectTimeout = 30 * time.Second
)

// Target is a TCP port of a service.
type Target struct {
	// Name is SERVICE or SERVICE.SLOT. Only a manager can tell which.
	Name string
	Port uint16
}

var targetSyntax = regexp.MustCompile(`^(\w[\w.-]*):(\d+)(?:/tcp)?$`)

// ParseTarget parses SERVICE[.SLOT]:PORT.
func ParseTarget(text string) (Target, error) {
	parts := targetSyntax.FindStringSubmatch(text)
	if parts == nil {
		return Target{}, fmt.Errorf("%q is not a service with a TCP port, such as db:5432 or db.2:5432", text)
	}
	port, err := strconv.ParseUint(parts[2], 10, 16)
	if err != nil || port == 0 {
		return Target{}, fmt.Errorf("the port of %q must be between 1 and 65535", text)
	}
	return Target{parts[1], uint16(port)}, nil
}

// String returns the target as NAME:PORT.
func (t Target) String() string { return fmt.Sprintf("%s:%d", t.Name, t.Port) }

// Upgraded is a connection after an upgrade. It reads through Reader, which may hold its first bytes.
type Upgraded struct {
	net.Conn
	Reader io.Reader
}

// Read implements io.Reader.
func (u Upgraded) Read(p []byte) (int, error) { return u.Reader.Read(p) }
