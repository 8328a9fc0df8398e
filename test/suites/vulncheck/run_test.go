// Package vulncheck tests run.sh, which checks for known vulnerabilities.
package vulncheck

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/long"
)

// The script distinguishes three outcomes. testdata/db contains a vulnerability in a function of net/url. One program in testdata/module calls it, and the other
// one does not.
func TestOutcomes(t *testing.T) {
	long.Only(t) // builds govulncheck
	script, err := filepath.Abs("run.sh")
	if err != nil {
		t.Fatal(err)
	}
	db, err := filepath.Abs("testdata/db")
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name, db, program string // an empty db is the public one
		status            int
		says              string
	}{
		{"vulnerable function called", "file://" + db, ".", 1, "GO-2026-9999"},
		{"vulnerable function not called", "file://" + db, "./safe", 0, "vulncheck: ok"},
		{"database not reachable", "http://" + closedPort(t), ".", 2, "NOT CHECKED: the vulnerability database"},
		{"public database not reachable", "", ".", 2, "NOT CHECKED: the vulnerability database https://vuln.go.dev"},
		{"code does not build", "file://" + db, "./nothing", 2, "NOT CHECKED: govulncheck failed"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), script, tc.program)
			cmd.Dir = "testdata/module"
			cmd.Env = append(os.Environ(), "VULNDB="+tc.db)
			if tc.db == "" { // use a proxy that does not exist
				cmd.Env = append(cmd.Env, "HTTPS_PROXY=http://"+closedPort(t), "https_proxy=", "NO_PROXY=", "no_proxy=")
			}
			out, err := cmd.CombinedOutput()
			var exit *exec.ExitError
			if err != nil && !errors.As(err, &exit) {
				t.Fatal(err)
			}
			if strings.Contains(string(out), "cannot be installed") {
				t.Skipf("no govulncheck: %s", out)
			}
			if got := cmd.ProcessState.ExitCode(); got != tc.status || !strings.Contains(string(out), tc.says) {
				t.Errorf("status %d, want %d with %q:\n%s", got, tc.status, tc.says, out)
			}
		})
	}
}

// closedPort returns an address of this machine on which no program listens.
func closedPort(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}
