package dashboard

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/test/support/need"
)

func TestOnlyTheDashboardsOwnPageIsServed(t *testing.T) {
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users = team(t) })
	b := newBrowser(t, address)
	if status := b.login("ann", password); status != 200 {
		t.Fatal("login:", status)
	}
	for _, c := range []struct {
		name, method, path string
		headers            []string
		want               int
	}{
		{"the page's own request", "POST", "/api/services/create", []string{"Origin", address, "Sec-Fetch-Site", "same-origin"}, 200},
		{"a program without a browser", "GET", "/api/services", nil, 200},
		{"without the header", "POST", "/api/services/create", []string{requestHeader, ""}, 403},
		{"a DELETE without the header", "DELETE", "/session", []string{requestHeader, ""}, 403},
		{"a form of another site", "POST", "/api/services/create", []string{"Origin", "https://evil.example"}, 403},
		{"a page without an origin, such as a sandboxed frame", "POST", "/api/services/create", []string{"Origin", "null"}, 403},
		{"a page of a container's port", "GET", "/api/services", []string{"Sec-Fetch-Site", "same-site"}, 403},
		{"a page of another site", "GET", "/api/services", []string{"Sec-Fetch-Site", "cross-site"}, 403},
		{"the same host with another scheme", "GET", "/api/services", []string{"Origin", "https" + strings.TrimPrefix(address, "http")}, 403},
		{"a link to the API", "GET", "/api/services", []string{"Sec-Fetch-Site", "same-site", "Sec-Fetch-Mode", "navigate"}, 403},
		{"a link to the page", "GET", "/", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate"}, 200},
		{"a foreign name for this address", "GET", "/", []string{"Host", "evil.example"}, 403},
		{"a tunnel from another port", "GET", "/", []string{"Host", "localhost:1234"}, 200},
		{"a terminal for another page", "GET", "/shell?task=web.1", []string{"Origin", "http://127.0.0.1:1"}, 403},
	} {
		if got, text := b.call(c.method, c.path, "", c.headers...); got != c.want {
			t.Errorf("%s: status %d, want %d: %s", c.name, got, c.want, text)
		}
	}
}

func TestProxyInFront(t *testing.T) {
	_, address := newAPI(t).serve(t, func(c *Config) {
		c.Users, c.External = team(t), &url.URL{Scheme: "https", Host: "dash.example.com"}
	})
	b := newBrowser(t, address)
	for _, host := range []string{"dash.example.com", strings.TrimPrefix(address, "http://")} {
		if status, text := b.call("POST", "/session", `{"user":"ann","password":"`+password+`"}`, "Host", host, "Origin", "https://dash.example.com"); status != 200 {
			t.Errorf("host %s: status %d: %s", host, status, text)
		}
		if !b.cookie.Secure || !strings.HasPrefix(b.cookie.Name, "__Host-") {
			t.Errorf("host %s: the cookie may travel without TLS: %v", host, b.cookie)
		}
	}
	if status, _ := b.call("GET", "/session", "", "Host", "dash.example.com", "Origin", "https://other.example.com"); status != 403 {
		t.Errorf("another origin: status %d", status)
	}
}

func TestSecurityHeaders(t *testing.T) {
	a := newAPI(t)
	a.HandleFunc("GET /mesh/dashboard/own.html", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'")
		w.Header().Set("Set-Cookie", "a=b")
	})
	_, address := a.serve(t, func(c *Config) { c.Users = team(t) })
	b := newBrowser(t, address)
	for path, want := range map[string]string{"/": policy, "/own.html": "default-src 'self'", "/api/services": policy} {
		res := b.send("GET", path, "")
		res.Body.Close()
		if got := res.Header.Values("Content-Security-Policy"); len(got) != 1 || got[0] != want {
			t.Errorf("%s: policy %q, want %q", path, got, want)
		}
		if res.Header.Get("X-Content-Type-Options") != "nosniff" || res.Header.Get("X-Frame-Options") != "DENY" {
			t.Errorf("%s: headers %v", path, res.Header)
		}
	}
}

// Other users of the machine can connect to the port, too.
func TestOtherUsersAreRejected(t *testing.T) {
	need.Root(t)
	s, address := newAPI(t).serve(t, func(*Config) {})
	for uid, want := range map[int]int{0: http.StatusSeeOther, 65534: http.StatusForbidden} {
		connected := make(chan net.Conn)
		go func() {
			runtime.LockOSThread() // the thread ends with the goroutine
			if err := syscall.Setfsuid(uid); err != nil {
				t.Error(err)
			}
			c, err := net.Dial("tcp", strings.TrimPrefix(address, "http://"))
			if err != nil {
				t.Error(err)
			}
			connected <- c
		}()
		c := <-connected
		b := newBrowser(t, address)
		b.http.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) { return c, nil }
		if status, text := b.call("GET", "/"+s.loginLink(), ""); status != want || (b.cookie != nil) != (uid == 0) {
			t.Errorf("user %d: status %d, want %d: %s", uid, status, want, text)
		}
	}
}

// The kernel lists closed connections as root's. Another user could send a request and close the connection at once.
func TestClosedConnectionsHaveNoOwner(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if _, err := ownerOf(server); err != nil {
		t.Error("an open connection:", err)
	}
	client.Close()
	if _, err := io.ReadAll(server); err != nil {
		t.Fatal(err)
	}
	if uid, err := ownerOf(server); err == nil {
		t.Errorf("a closed connection belongs to user %d", uid)
	}
}
