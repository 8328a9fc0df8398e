package dashboard

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/report"
)

const password = "correct horse battery"

// api is a fake API server on a unix socket. It serves a page, an event stream and, after addExec, the exec API. It echoes all
// other requests.
type api struct {
	socket string
	events chan string // events to send on the stream
	*http.ServeMux
}

func newAPI(t *testing.T) *api {
	t.Helper()
	a := &api{socket: filepath.Join(t.TempDir(), "api.sock"), events: make(chan string), ServeMux: http.NewServeMux()}
	a.HandleFunc("GET /mesh/dashboard/{$}", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<title>page</title>") })
	a.HandleFunc("GET /mesh/dashboard/live", a.stream)
	a.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.52")
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s%s", r.Method, r.URL.Path, r.URL.RawQuery, body)
	})
	a.HandleFunc(report.AsUserPath+"/", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(report.UserHeader, "checked")
		http.StripPrefix(report.AsUserPath, a).ServeHTTP(w, r)
	})
	l, err := net.Listen("unix", a.socket)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: a}
	go srv.Serve(l)
	t.Cleanup(func() { srv.Close() })
	return a
}

// stream sends the events from a.events as they arrive.
func (a *api) stream(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	for {
		select {
		case text := <-a.events:
			fmt.Fprintf(w, "data: %s\n\n", text)
			http.NewResponseController(w).Flush()
		case <-r.Context().Done():
			return
		}
	}
}

// serve starts a dashboard for the API and returns it with its URL. change may modify the configuration first.
func (a *api) serve(t *testing.T, change func(*Config)) (*Server, string) {
	t.Helper()
	c := Config{
		Dial:    func(context.Context) (net.Conn, error) { return net.Dial("unix", a.socket) },
		Cluster: "node1", APIVersion: "1.52", Owner: User{Name: "me", Role: access.Admin, own: true}, Log: slog.New(slog.DiscardHandler),
	}
	change(&c)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	url := "http://" + l.Addr().String()
	if c.TLS != nil {
		url = "https://" + l.Addr().String()
	}
	s := New(c)
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- s.serve(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-served; err != nil {
			t.Error("serve:", err)
		}
	})
	return s, url
}

// team returns users with the same password: ann is an admin, vic a viewer, and dan a deployer of shop.
func team(t *testing.T) *Users {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(file, fmt.Appendf(nil, "# the team\nann:admin:%[1]s\nvic:viewer:%[1]s\ndan:deployer:%[1]s:shop\n", hash), 0o600); err != nil {
		t.Fatal(err)
	}
	return newUsers(file)
}

// browser sends requests like the dashboard's page.
type browser struct {
	t      *testing.T
	url    string
	cookie *http.Cookie
	key    string
	http   *http.Client
}

func newBrowser(t *testing.T, url string) *browser {
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	t.Cleanup(transport.CloseIdleConnections)
	return &browser{t, url, nil, "none", &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// send sends a request. headers are names and values; an empty value removes a header.
func (b *browser) send(method, path, body string, headers ...string) *http.Response {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), method, b.url+path, strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	r.Header.Set(requestHeader, "1")
	r.Header.Set(keyHeader, b.key)
	if b.cookie != nil {
		r.AddCookie(b.cookie)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
		if headers[i] == "Host" {
			r.Host = headers[i+1]
		}
	}
	res, err := b.http.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	if cookies := res.Cookies(); len(cookies) > 0 {
		b.cookie = cookies[len(cookies)-1]
	}
	if _, key, found := strings.Cut(res.Header.Get("Location"), "#key="); found {
		b.key = key
	}
	return res
}

// call sends a request and returns the status and the body.
func (b *browser) call(method, path, body string, headers ...string) (int, string) {
	b.t.Helper()
	res := b.send(method, path, body, headers...)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	var session struct{ Key string }
	if path == "/session" && json.Unmarshal(text, &session) == nil && session.Key != "" {
		b.key = session.Key
	}
	return res.StatusCode, string(text)
}

func (b *browser) login(name, password string) int {
	b.t.Helper()
	ask, _ := json.Marshal(map[string]string{"user": name, "password": password})
	status, _ := b.call("POST", "/session", string(ask))
	return status
}

func loggedIn(t *testing.T, address, name string) *browser {
	t.Helper()
	b := newBrowser(t, address)
	if status := b.login(name, password); status != 200 {
		t.Fatalf("the login of %s has status %d", name, status)
	}
	return b
}

// want sends a request such as "GET /", and returns the response, which must have a status and contain a text.
func (b *browser) want(request, body string, status int, text string, headers ...string) string {
	b.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	code, got := b.call(method, path, body, append(headers, "Content-Type", "application/json")...)
	if code != status || !strings.Contains(got, text) {
		b.t.Errorf("%s: got %d %s, want %d with %q", request, code, got, status, text)
	}
	return got
}
