// Package need decides whether a test can run. A test begins by saying what it needs:
//
//	need.Network(t)
//	server := need.Tool(t, "s3/versitygw")
//
// If that is missing, the test skips and says so. Under make test-full and make test-long, which install everything, it fails instead.
// Nobody can install a feature of the kernel or the processor, so tests that lack one always skip, by Kernel or by themselves.
//
// The package imports nothing of the product, so the tests of every package may use it.
package need

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Prefix begins the message of each test that this package skips. make test-full finds by it what make test has left out.
const Prefix = "left out: "

// The scripts in test/run say in this variable what they have installed. It is empty under a plain go test.
const (
	setupVariable = "MESHD_TEST_SETUP"
	basic         = "basic"
	full          = "full"
)

// Root needs the rights of the machine's root user. Root in an ordinary container does not have them.
func Root(t testing.TB) {
	t.Helper()
	if !IsRoot() {
		lack(t, "root, with the right to create namespaces")
	}
}

// Programs needs programs in PATH.
func Programs(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			lack(t, "the program "+name)
		}
	}
}

// Network needs root, and the programs with which tests set up network namespaces.
func Network(t testing.TB) {
	t.Helper()
	Root(t)
	Programs(t, "ip", "nft", "iptables-nft", "sysctl", "nsenter", "unshare")
}

// Engine needs a machine that can start Docker Engines.
func Engine(t testing.TB) {
	t.Helper()
	Network(t)
	Programs(t, "dockerd", "docker")
	if !hasCgroups() {
		lack(t, "writable cgroups")
	}
}

// Lab needs a cluster on this machine, from the programs in bin. Under a plain go test, -run must select the test: the programs may be
// older than the source, and a whole suite takes longer than the default timeout.
func Lab(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	Engine(t)
	Programs(t, "curl")
	for _, name := range []string{"bin/meshd", "bin/meshd-http", "bin/meshctl", "bin/sample", "build/sample.tar"} {
		file(t, name, "make build")
	}
	if os.Getenv(setupVariable) == "" && flag.Lookup("test.run").Value.String() == "" {
		lack(t, "a lab, which starts only under make or with -run")
	}
}

// Full leaves a test out of make test, because it is meant for the engine and the images of make tools.
func Full(t testing.TB) {
	t.Helper()
	if os.Getenv(setupVariable) == basic {
		lack(t, "the tools of make test-full")
	}
}

// Tool needs a file that make tools puts below build, and returns its path. make test does not use it even if it exists, since it may be
// out of date.
func Tool(t testing.TB, name string) string {
	t.Helper()
	Full(t)
	return file(t, "build/"+name, "make tools")
}

// LastRelease returns the revision in test/last-release.
func LastRelease(t testing.TB) string {
	t.Helper()
	text, err := os.ReadFile(Path("test/last-release"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// Path returns the absolute path of a file in the repository, which may not exist.
func Path(name string) string {
	root, _ := os.Getwd() // tests run in the directory of their package
	for ; len(root) > 1; root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			break
		}
	}
	return filepath.Join(root, name)
}

func file(t testing.TB, name, command string) string {
	t.Helper()
	path := Path(name)
	if _, err := os.Stat(path); err != nil {
		lack(t, name+" ("+command+")")
	}
	return path
}

func lack(t testing.TB, what string) {
	t.Helper()
	if os.Getenv(setupVariable) == full {
		t.Fatal("this run may leave out nothing, but the test needs " + what)
	}
	t.Skip(Prefix + "needs " + what)
}
