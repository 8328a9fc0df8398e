//go:build !linux

package rpc

import (
	"errors"
	"net"
)

// watchHost fails, because nodes run Linux. meshctl imports this package on other systems, but opens no connections with it.
func watchHost(net.Conn) error { return errors.ErrUnsupported }
