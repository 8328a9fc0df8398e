package routing

import "time"

// The commands that change certificates. Each is the last part of a path, in meshd's API and on the proxy's socket.
const (
	Renew      = "renew"
	Import     = "import"
	RotateRoot = "rotate-root"
)

// Arguments are the arguments of a command.
type Arguments struct {
	Host string `json:",omitempty"` // for Renew
	PEM  string `json:",omitempty"` // for Import: a certificate, its chain and its key
}

// Outcome is what a command did for a host name.
type Outcome struct {
	Host    string
	Expires time.Time
	Skipped string `json:",omitempty"` // why a certificate was not imported
}
