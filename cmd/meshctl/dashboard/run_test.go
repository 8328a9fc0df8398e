package dashboard

import (
	"io"
	"testing"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
)

// Passwords never travel without TLS, except on this machine.
func TestDashboardEncryption(t *testing.T) {
	for _, c := range []struct {
		o         options
		encrypted bool
	}{
		{options{Listen: ":0"}, true},
		{options{Listen: "192.0.2.1:8443"}, true},
		{options{Listen: "manager:8443"}, true},
		{options{Listen: "127.0.0.1:8443"}, false},
		{options{Listen: "[::1]:8443"}, false},
		{options{Listen: ":0", External: "https://dash.example.com"}, false},
	} {
		c.o.Dir = t.TempDir()
		if got, err := c.o.encryption(clitest.NewCLI(t, command.WithErrorStream(io.Discard))); err != nil || (got != nil) != c.encrypted {
			t.Errorf("%+v: encrypted %v, %v", c.o, got != nil, err)
		}
	}
	for _, text := range []string{"http://dash.example.com", "dash.example.com", "https://"} {
		if _, err := externalURL(text); err == nil {
			t.Errorf("--external-url %s is accepted", text)
		}
	}
}
