// Package web declares what meshd tells the HTTP proxy of its node. Both programs import it, so it depends only on the standard library.
package web

import (
	"net/netip"
	"time"
)

// State is all that a node's proxy serves. Each State replaces the one before.
type State struct {
	// HTTP and HTTPS are the addresses to listen on, such as ":80" and ":443".
	HTTP, HTTPS []string
	Services    []Service // sorted by ID
	// Secrets are those that the labels of services name, by name: certificates with their keys, and htpasswd lines.
	Secrets map[string][]byte
	ACME    ACME
	// Proxies are the networks of load balancers and proxies in front of the nodes. What they say of a client is believed.
	Proxies []netip.Prefix
	// AccessLog is a file that gets a line for each request, or empty.
	AccessLog string
}

// Values of ACME.Directory that are no URL.
const (
	Internal = "internal" // the swarm's own authority, which clients have to be told to trust
	Off      = "off"
)

// ACME is the certificate authority from which certificates are ordered. The zero value means Let's Encrypt.
type ACME struct {
	Directory string // URL, Internal or Off
	Email     string // for the account, may be empty
	Roots     []byte // PEM certificates that the directory's own certificate is checked with, or empty for those of the system
}

// Service is a service with labels for HTTP.
type Service struct {
	ID, Name string
	Labels   map[string]string // those that begin with mesh.http
	Created  time.Time
	Tasks    []Task
}

// Task is a running task of a service.
type Task struct {
	ID, Name string
	Draining bool   // gets no new request; those that it has may end
	Local    bool   // whether it is on this node
	Weight   uint16 // the share of requests it gets, compared with the service's other tasks
	// Port is where routes lead that name no port, or zero if the task has none.
	Port uint16
	// Forwards are the addresses that lead to the task from this node, by the port on which the task listens.
	// The name in JSON is what proxies of earlier versions read.
	Forwards map[uint16]netip.AddrPort `json:"Doors"`
}
