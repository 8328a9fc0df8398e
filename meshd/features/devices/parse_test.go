package devices

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net"
	"strings"
	"testing"
)

// endpoints has the host and the port of each text, or "" if it is invalid.
var endpoints = map[string]string{
	"": " 0", "node1": "node1 0", "a.example.:65535": "a.example. 65535", "192.0.2.1:1": "192.0.2.1 1",
	"2001:db8::1": "2001:db8::1 0", "[2001:db8::1]:53": "2001:db8::1 53",
	":53": "", "a:": "", "a:0": "", "a:65536": "", "a:http": "", "udp://a": "", "a..b": "", "-a": "", "a\n": "", "a b": "",
	"192.0.2": "", "192.0.2.256": "", "127.0.0.1": "", "0.0.0.0": "", "224.0.0.1": "", "2001:db8::1%eth0": "",
	strings.Repeat("a", 64): "", strings.Repeat("a.", 128): "",
}

// keys says which are valid. The first is the base point, and the next two have a low order.
var keys = map[string]bool{
	"CQ" + zeros + "AAA=": true, "AA" + zeros + "AAA=": false, "AQ" + zeros + "AAA=": false,
	"": false, "CQ" + zeros: false, "CQ" + zeros + "AAA": false, "CQ" + zeros + "AAAA": false, "CQ" + zeros + "AAA=x": false,
}

var zeros = strings.Repeat("A", 38)

func TestParse(t *testing.T) {
	for text, want := range endpoints {
		if e, err := parseEndpoint(text); (err != nil) != (want == "") || err == nil && fmt.Sprint(e.host, " ", e.port) != want {
			t.Errorf("endpoint %q: got %+v, %v, want %q", text, e, err, want)
		}
	}
	for text, want := range keys {
		if _, err := parseKey(text); (err == nil) != want {
			t.Errorf("key %q: got %v, want valid = %t", text, err, want)
		}
	}
}

// The host becomes part of a file that wg-quick reads as root.
func FuzzParseEndpoint(f *testing.F) {
	for text := range endpoints {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if e, err := parseEndpoint(text); err == nil && text != "" {
			again, err := parseEndpoint(net.JoinHostPort(e.host, "1"))
			if err != nil || again.host != e.host ||
				strings.Trim(strings.ToLower(e.host), "abcdefghijklmnopqrstuvwxyz0123456789.:_-") != "" {
				t.Errorf("%q has the host %q, and with a port %q, %v; want the same plain host", text, e.host, again.host, err)
			}
		}
	})
}

func FuzzParseKey(f *testing.F) {
	for text := range keys {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if key, err := parseKey(text); err == nil {
			if again, err := parseKey(base64.StdEncoding.EncodeToString(key)); err != nil || len(key) != 32 || !bytes.Equal(again, key) {
				t.Errorf("%q is %x, and then %x, %v; want the same 32 bytes", text, key, again, err)
			}
		}
	})
}
