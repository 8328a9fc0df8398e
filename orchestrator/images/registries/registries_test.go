package registries

import (
	"testing"
	"time"
)

func TestUnreachable(t *testing.T) {
	for text, want := range map[string]bool{
		"dial tcp: lookup registry.example on 192.0.2.1:53: read udp 192.0.2.2:4711->192.0.2.1:53: i/o timeout":    true,
		"net/http: request canceled while waiting for connection (Client.Timeout exceeded while awaiting headers)": true,
		"dial tcp 192.0.2.1:443: connect: no route to host":                                                        true,
		"dial tcp 192.0.2.1:443: connect: connection refused":                                                      false,
		"received unexpected HTTP status: 504 Gateway Timeout":                                                     false,
	} {
		if slow, quick := Unreachable(text, 15*time.Second), Unreachable(text, time.Second); slow != want || quick {
			t.Errorf("%s: %t after a wait and %t at once, want %t and false", text, slow, quick, want)
		}
	}
}
