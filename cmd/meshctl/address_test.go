package main

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
)

func TestAddressOutput(t *testing.T) {
	a := floatingapi.Address{Address: netip.MustParseAddr("192.0.2.10"), Node: "node1", State: "active", Problem: "hook\x1b[2J"}
	socket := clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		responses := map[string]any{"GET": []floatingapi.Address{a}, "POST": a, "DELETE": floatingapi.Removal{Unconfirmed: []string{"node1"}}}
		clitest.Answer(responses[r.Method])(w, r)
	})
	for command, want := range map[string]string{
		"ls":                    "192.0.2.10   node1",
		"ls --format json":      `"State":"active"`,
		"move 192.0.2.10":       "is on node1.\nWARNING",
		"create 192.0.2.10/24":  "without a prefix length",
		"rm ../../services/web": "not an IP address",
		"rm 192.0.2.10":         "node1 has not confirmed",
	} {
		t.Setenv("DOCKER_HOST", "unix://"+string(socket))
		out, errs, err := meshctlHere(t, "", strings.Fields("address "+command)...)
		if out += errs; err != nil {
			out += err.Error()
		}
		if !strings.Contains(out, want) || strings.Contains(out, "\x1b") {
			t.Errorf("%s: got %q, want %q without escape sequences", command, out, want)
		}
	}
}
