package proxy

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// server is a real server of HTTP with the application of testdata.
type server struct {
	name, protocol string // the latter as in mesh.protocol
	// start returns the process that prints the requests.
	start func(*testing.T, *service) *process
}

var (
	uWSGI = server{"uWSGI", "http", func(t *testing.T, s *service) *process { // closes each connection without notice
		return start(t, command(t, "/usr/bin/uwsgi_python311", "--http-socket", s.address(0).String(), "--wsgi-file", "app.py",
			"--processes", "2", "--disable-logging"))
	}}
	gunicorn = server{"gunicorn", "http", func(t *testing.T, s *service) *process {
		return start(t, command(t, "/usr/bin/gunicorn", "--bind", s.address(0).String(), "--worker-class", "gthread", "--threads", "4",
			"--workers", "2", "--max-requests", "50", "--preload", "app"))
	}}
	servers = []server{
		uWSGI, gunicorn, {"Node.js", "http", startNode}, {"Node.js with h2c", "grpc", startNode},
		{"nginx", "http", startNginx}, {"nginx with h2c", "grpc", startNginx},
	}
)

func startNode(t *testing.T, s *service) *process {
	module := map[string]string{"http": "http", "grpc": "http2"}[s.protocol]
	return start(t, command(t, nodeJS, "app.js", module, taskAddr(0).String(), fmt.Sprint(s.port)))
}

func startNginx(t *testing.T, s *service) *process {
	dir := tempDir(t)
	app := start(t, command(t, nodeJS, "app.js", "http", dir+"/app"))
	patiently.NoError(t, "the application listens", func() error { _, err := os.Stat(root + dir + "/app"); return err })
	text, err := os.ReadFile("testdata/nginx.conf")
	must(t, err)
	words := strings.NewReplacer("DIR", dir, "LISTEN", s.address(0).String()+map[string]string{"grpc": " http2"}[s.protocol])
	must(t, os.WriteFile(root+dir+"/conf", []byte(words.Replace(string(text))), 0o600))
	start(t, command(t, "/usr/sbin/nginx", "-c", dir+"/conf"))
	return app
}

func (v server) run(t *testing.T) (*service, *process) {
	s := newService(t, v.protocol)
	app := v.start(t, s)
	awaitListener(t, s.address(0))
	s.setTasks(t, 0)
	return s, app
}

// curl returns the responses of a run of curl. The arguments end with a path.
func curl(t *testing.T, s *service, w way, play string, args ...string) (o observation) {
	dir, path := tempDir(t), args[len(args)-1]
	defer os.RemoveAll(root + dir)
	args = append(slices.Clone(args[:len(args)-1]), "--silent", "--show-error", "--globoff", "--path-as-is",
		"--max-time", fmt.Sprint(deadline.Seconds()), "--expect100-timeout", "100",
		"--connect-to", "::"+s.at(w).String(), "-H", playField+": "+play, "--dump-header", dir+"/head", "http://"+s.host()+path)
	if s.protocol == "grpc" {
		args = append(args, "--http2-prior-knowledge")
	}
	cmd := command(t, "/usr/bin/curl", args...)
	var failure bytes.Buffer
	cmd.Stderr = &failure
	body, err := cmd.Output()
	heads, _ := os.ReadFile(root + dir + "/head")
	from := bufio.NewReader(bytes.NewReader(heads))
	for o.response.readHead(from) == nil && strings.Contains(o.response.line, " 100") {
		o.interim, o.response = append(o.interim, o.response), message{}
	}
	if o.response.body = body; o.response.end == "complete" {
		o.response.trailer, _ = readFields(from)
	}
	if err != nil {
		o.response.end = fmt.Sprint(err, ": ", &failure)
	}
	return o
}

// curl and a real server see the same in all ways.
func TestCurl(t *testing.T) {
	needSite(t)
	t.Parallel()
	const upload, expect = "/usr/bin/curl", "Expect: 100-continue" // a file of some hundred KB
	cases := []struct {
		only, status string // only matches the names of servers
		args         []string
	}{
		{"", "200", []string{"-H", "x-amz-meta-owner: ann", "-H", "SOAPAction: a", "-H", "Pragma: no-cache", "-H", "User-Agent:", "/"}},
		{"", "200", []string{"/a%2Fb|c//[d]?e=%zz"}},
		{"", "200", []string{"--head", "-o", "/dev/null", "/"}},
		{"", "200", []string{"-d", "a=1", "/"}},
		{"", "200", []string{"-d", "a=1", "/stream"}},
		{"", "200", []string{"-T", upload, "-H", "Expect:", "/upload"}},
		{"guni|Node|nginx", "200", []string{"-T", upload, "-H", expect, "/upload"}}, // uWSGI does not respond to it
		{"guni|Node|nginx", "200", []string{"-T", upload, "-H", "Transfer-Encoding: chunked", "-H", "Expect:", "/stream"}},
		{"Node.js$", "403", []string{"-T", upload, "-H", expect, "/refuse"}}, // with h2c, curl fails at the reset that follows
		{"nginx$", "413", []string{"-T", upload, "-H", expect, "/refuse"}},
		{"nginx", "200", []string{"/file"}},
		{"nginx", "200", []string{"--compressed", "/file"}},
		{"nginx", "206", []string{"--range", "1000-99999", "/file"}},
		{"nginx", "304", []string{"-H", "If-None-Match: *", "/file"}},
	}
	for _, v := range servers {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			s, app := v.run(t)
			for _, c := range cases {
				if !regexp.MustCompile(c.only).MatchString(v.name) {
					continue
				}
				e := &exchange{http2: v.protocol == "grpc"}
				if slices.Contains(c.args, "/stream") || slices.Contains(c.args, "--compressed") {
					e.response.framing = byChunks
				}
				o := compareWays(t, fmt.Sprintf("%q", c.args), e, func(w way) observation {
					play := newPlay()
					return app.observe(t, play, curl(t, s, w, play, c.args...))
				})
				if !strings.Contains(o.response.line, " "+c.status) || o.response.end != "complete" {
					t.Errorf("%q: got %q (%s) directly, want status %s", c.args, o.response.line, o.response.end, c.status)
				}
			}
		})
	}
}

// curl keeps its connection in all ways.
func TestKeepAlive(t *testing.T) {
	needSite(t)
	t.Parallel()
	s, app := server{protocol: "http", start: startNode}.run(t)
	for _, w := range []way{direct, call, byName} {
		play, url := newPlay(), "http://"+s.host()
		got := curl(t, s, w, play, "-d", "a", "--write-out", " %{num_connects} ", url+"/", url+"/stream", "/").response.body
		if runs := len(app.seen(t, play)); string(got) != "firsta 1 firsta 0 firsta 0 " || runs != 3 {
			t.Errorf("by %s: got %q and %d runs, want three of each on one connection", w, got, runs)
		}
	}
}

// Each POST runs once and gets its response, although the server closes connections without notice.
func TestPostsToServersThatClose(t *testing.T) {
	needSite(t)
	t.Parallel()
	for _, v := range []server{uWSGI, gunicorn} {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			s, app := v.run(t)
			client := http.Client{Timeout: deadline, Transport: &http.Transport{DisableKeepAlives: true}}
			const clients = 8
			each := long.Size(25, 500)
			for _, w := range []way{direct, call, byName} {
				var lost atomic.Int64
				var running sync.WaitGroup
				play := newPlay()
				for range clients {
					running.Go(func() {
						for range each {
							req, _ := http.NewRequest(http.MethodPost, "http://"+s.at(w).String(), strings.NewReader(" order"))
							req.Host, req.Header = s.host(), http.Header{playField: {play}}
							var text []byte
							if res, err := client.Do(req); err == nil {
								text, _ = io.ReadAll(res.Body)
								res.Body.Close()
							}
							if string(text) != "first order" {
								lost.Add(1)
							}
						}
					})
				}
				running.Wait()
				if runs := len(app.seen(t, play)); lost.Load() > 0 || runs != clients*each {
					t.Errorf("by %s: %d of %d requests have failed, and %d have run", w, lost.Load(), clients*each, runs)
				}
			}
		})
	}
}

// boto3 gets the same from a server that checks its signatures.
func TestS3(t *testing.T) {
	needSite(t)
	t.Parallel()
	s := newService(t, "http")
	cmd := exec.Command(need.Path("build/s3/versitygw"), "--access", "user", "--secret", "secret", "--region", "us-east-1",
		"--port", s.address(0).String(), "--quiet", "posix", "--sidecar", root+tempDir(t), root+tempDir(t))
	cmd.Env, cmd.SysProcAttr = []string{}, &syscall.SysProcAttr{Setpgid: true}
	start(t, cmd)
	awaitListener(t, s.address(0))
	s.setTasks(t, 0)
	client := start(t, command(t, python, "s3.py", s.host(), s.at(direct).String(), s.at(call).String(), s.at(byName).String()))
	o := compareWays(t, "boto3", &exchange{}, func(w way) observation {
		return observation{response: client.await(t, s.at(w).String()).message()}
	})
	for name, want := range map[string]string{"wrong secret": "SignatureDoesNotMatch", "plain": `"owner": "ann"`, "multipart": `-2\"`} {
		if got := fieldValue(o.response.fields, name); !strings.Contains(got, want) {
			t.Errorf("%s: got %q directly, want %q", name, got, want)
		}
	}
}
