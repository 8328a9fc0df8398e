// Package example runs the examples of a package in network and mount namespaces of their own. Examples cannot skip themselves
// without root, and should show nothing but the use of the package.
package example

import (
	"flag"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/need"
)

// inside is set in the environment of the process in the namespaces.
const inside = "MESHD_TEST_EXAMPLE"

// machine sets up what examples find: an empty /run, and eth0 with 192.0.2.1 to 192.0.2.3.
const machine = `
mount -t tmpfs tmpfs /run
ip link add eth0 type veth peer name switch
for i in 1 2 3; do ip address add 192.0.2.$i/24 dev eth0; done
for device in lo eth0 switch; do ip link set $device up; done
exec "$0" -test.v -test.run '^Example' -test.timeout 2m
`

// Hide keeps examples from running outside of Run. TestMain must call it.
func Hide() {
	if os.Getenv(inside) != "" {
		return
	}
	flag.Parse()
	skip := flag.Lookup("test.skip").Value
	_ = skip.Set(strings.TrimSuffix("^Example|"+skip.String(), "|")) // the flag accepts any string
}

// Run runs the examples. It skips the test without root.
func Run(t *testing.T) {
	need.Network(t)
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "sh", "-ec", machine, os.Args[0])
	cmd.Env = append(os.Environ(), inside+"=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: Example") {
		t.Fatalf("want examples that pass, got error %v and:\n%s", err, out)
	}
}
