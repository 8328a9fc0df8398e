package routing

import (
	"net/netip"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/routing/attempts"
)

// Status is the status that a node's proxy reports.
type Status struct {
	Version   string
	PID       int
	Listeners []Listener
	Routes    []Route   // sorted by host and path
	Problems  []Problem // mostly problems with service labels
	// Root is the PEM certificate of the swarm's own CA, if that CA is in use.
	Root string `json:",omitempty"`
}

// Listener is an address of State.HTTP or State.HTTPS.
type Listener struct {
	Address string
	TLS     bool
	Problem string `json:",omitempty"` // why it is closed
}

// Route is a host and path that are routed to a service.
type Route struct {
	Host, Path string
	Redirect   string `json:",omitempty"` // the host name to which clients are redirected, with or without www
	// Service is the service's ID. Name is the route's name in the labels, or empty for the unnamed route.
	Service, ServiceName, Name string
	Weight                     int    `json:",omitempty"`
	Problem                    string `json:",omitempty"`
	Certificate                Certificate
	CertificateProblem         string `json:",omitempty"`
	Tasks                      []RouteTask
	Steps                      []Step `json:",omitempty"`
	// Answers is true if the proxy blocks or redirects all requests, so that the route needs no task.
	Answers bool `json:",omitempty"`
	// Sleeping is true if the next request wakes the service.
	Sleeping bool `json:",omitempty"`
	// Validity is that of the certificate, or zero if there is none.
	Validity Validity `json:",omitzero"`
}

// Step is something that a route does with requests, such as a check or a rewrite.
type Step struct{ Name, Text string }

// Certificate is the state of a host's certificate.
type Certificate string

// The states of certificates.
const (
	CertificateNone    Certificate = "none"    // HTTP only
	CertificateOwn     Certificate = "own"     // supplied in a secret of the service
	CertificateOrdered Certificate = "ordered" // HTTP does not redirect to HTTPS yet
	CertificateReady   Certificate = "ready"
)

// RouteTask is a task that gets requests.
type RouteTask struct {
	Name     string
	Address  netip.AddrPort
	Healthy  bool  `json:"Well"` // whether it passes its health check, if there is one
	Requests int64 // in flight
}

// Problem describes why a service, or one of its routes, is not served.
type Problem struct {
	Service, Name string // ID and name, or empty for a problem of the node
	Text          string
}

// Vitals is the part of a proxy's state that meshd reads regularly, to notice problems.
type Vitals struct {
	PID     int
	Traffic []Traffic
	Overdue []Overdue
	Faults  []CallFault `json:",omitempty"`
	// Taken has the ports that routes need but do not get, with the name of the service that publishes each, or "" for another program.
	Taken map[uint16]string `json:",omitempty"`
	// Limits has the limits that have taken effect.
	Limits []overlimit.Status `json:",omitempty"`
}

// Traffic has the counters of a way into a service.
type Traffic struct {
	// Service is an ID. Route describes the way to users, and is unique in its service.
	Service, Route string
	// Unserved counts the attempts that found no task or no certificate, and Counts has all others.
	Unserved int64
	attempts.Counts
	Tasks   []string // identifies the first NamedTasks
	Problem string
}

// NamedTasks is enough to notice that the tasks of a service were replaced.
const NamedTasks = 8

// Overdue is a certificate that is about to expire, has expired, or cannot be obtained.
type Overdue struct {
	Service, Host string
	Expires       time.Time // zero if there is no certificate
	Error         string    // of the last order
}
