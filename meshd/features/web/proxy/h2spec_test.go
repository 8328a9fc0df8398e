package proxy

import (
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
)

var h2spec = flag.String("h2spec", "", "`path` of h2spec; make test-long STEP=h2spec sets it")

// The proxy passes each case of h2spec that Go's own server passes, with TLS and without.
func TestH2spec(t *testing.T) {
	if *h2spec == "" {
		t.Skip("run make test-long STEP=h2spec")
	}
	app := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, "long enough for the cases on flow control")
	})
	cert, _ := certificatestest.Certificate(t, "localhost")
	for _, secure := range []bool{true, false} {
		t.Run(fmt.Sprint("TLS=", secure), func(t *testing.T) {
			t.Parallel()
			n, std := newNode(t), httptest.NewUnstartedServer(app)
			defer std.Close()
			std.Config.ErrorLog, std.Config.Protocols = log.New(io.Discard, "", 0), onlyVersion(2)
			std.Config.Protocols.SetHTTP1(true)
			addr, labels := n.http, "tls=off"
			if secure {
				addr, labels = n.https, "certificate=cert"
				std.TLS = &tls.Config{NextProtos: []string{"h2"}}
				std.StartTLS()
			} else {
				std.Start()
			}
			n.put(routing.State{
				Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{service("app", "host=localhost "+labels, task(t, "task", app))},
			})
			want, got := passedCases(t, std.Listener.Addr().String(), secure), passedCases(t, addr, secure)
			t.Logf("Go's server passes %d cases, and the proxy %d", len(want), len(got))
			for name := range want {
				if !got[name] {
					t.Error("only the proxy fails", name)
				}
			}
		})
	}
}

// passedCases runs h2spec against a server, and returns the names of the cases that pass.
func passedCases(t *testing.T, addr string, secure bool) map[string]bool {
	_, port, _ := net.SplitHostPort(addr)
	file := filepath.Join(t.TempDir(), "report.xml")
	out, err := exec.CommandContext(t.Context(), *h2spec, "--strict", "--insecure", fmt.Sprint("--tls=", secure), "-h", "localhost", "-p", port, "-j", file).CombinedOutput()
	report, _ := os.ReadFile(file)
	passed := map[string]bool{}
	// The report is not always valid XML, because h2spec does not escape its errors.
	for _, m := range regexp.MustCompile(`<testcase package="(.*?)" classname="(.*?)" time="[^"]*"></testcase>`).FindAllStringSubmatch(string(report), -1) {
		passed[m[1]+": "+m[2]] = true
	}
	if len(passed) < 100 {
		t.Fatalf("only %d cases pass (%v):\n%s", len(passed), err, out)
	}
	return passed
}
