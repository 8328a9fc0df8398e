package rpc

import (
	"net"
	"net/netip"
	"testing"
)

func TestConnectionsStartAtTheAdvertisedAddress(t *testing.T) {
	l, err := TCP().Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for advertised, want := range map[string]string{"127.0.0.9": "127.0.0.9", "192.0.2.9": "127.0.0.1", "::1": "127.0.0.1"} {
		conn, err := TCPFrom(netip.MustParseAddr(advertised)).Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if got := conn.LocalAddr().(*net.TCPAddr).IP.String(); got != want {
			t.Errorf("a node that advertises %s connects from %s, want %s", advertised, got, want)
		}
		_ = conn.Close()
	}
}
