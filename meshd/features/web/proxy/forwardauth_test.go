package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/routing"
)

// checkLogin answers as Authelia does.
func checkLogin(w http.ResponseWriter, r *http.Request) {
	h := r.Header.Get
	switch {
	case r.RequestURI != "/verify" || r.Method != http.MethodGet || r.ContentLength != 0 || h("Upgrade") != "":
		w.WriteHeader(http.StatusBadRequest)
	case h("Cookie") == "session=ann":
		w.Header().Set("Remote-User", "ann")
		w.Header().Set("X-Unlisted", "1")
		w.Header().Set("Set-Cookie", "session=renewed")
	default:
		w.Header().Set("Set-Cookie", "state=1")
		w.Header().Set("Location", "/login?"+h("X-Forwarded-Method")+"="+h("X-Forwarded-Proto")+"://"+h("X-Forwarded-Host")+h("X-Forwarded-Uri"))
		w.WriteHeader(http.StatusFound)
	}
}

func inStack(stack string, s routing.Service) routing.Service {
	s.ID, s.Name, s.Stack = stack+"_"+s.ID, stack+"_"+s.Name, stack
	return s
}

func TestForwardAuth(t *testing.T) {
	n, login := newNode(t), task(t, "login", checkLogin)
	app := task(t, "app", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mirror(w, r)
		w.Write(body)
	})
	const headers = " forward-auth-headers=Remote-User,X-Role"
	server := inStack("sso", service("login", "auth-server=/verify port=80 tls=off portal.host=login.localhost"+headers, login))
	forged := []string{"Remote-User: forged", "Remote_User: forged", "Remote-Groups: forged", "X-Role: forged", "X-Forwarded-Uri: /forged", "X-Forwarded-Host: forged"}
	for _, name := range []string{"sso_login", "login", "http://login/verify", "http://login.localhost/verify", fmt.Sprintf("http://%s/verify", login.Forwards[80]) + headers} {
		t.Log(name)
		n.serve(server, service("app", "host=a.example tls=off open.path=/open open.forward-auth= forward-auth="+name, app))
		n.expect("a.example/x?q", "=302 </login?GET=http://a.example/x?q>|state=1|!<a.example", forged...)
		n.expect("a.example/x", "=200|Remote-User: ann|session=renewed|!forged|!X-Unlisted", append(forged, "Cookie: session=ann", "Connection: Remote-User")...)
		n.expect("a.example/open", "=200|!forged", forged...)
		n.expect("a.example/public/../x", "=400", "Cookie: session=ann")

		req, _ := http.NewRequest(http.MethodPost, "http://a.example/", strings.NewReader("upload"))
		req.Header.Set("Cookie", "session=ann")
		if got := answerTo(n.client(), req); !strings.HasSuffix(got, "upload") {
			t.Errorf("want the body at the task, got %s", got)
		}
	}
}

// A question goes to another task of the server if one refuses it, also for a call of gRPC with a deadline.
func TestForwardAuthTriesAllTasks(t *testing.T) {
	n := newNode(t)
	for i := range 20 {
		down := task(t, fmt.Sprint("down", i), nil)
		down.Forwards[80] = netip.MustParseAddrPort(freeAddress(t))
		n.serve(service("app", "host=a.example tls=off forward-auth=login", task(t, "app", mirror)),
			service("login", "auth-server=/", down, task(t, "up", says(""))))
		n.expect("a.example/", "=200", "Grpc-Timeout: 1H")
	}
}

func TestForwardAuthFailsClosed(t *testing.T) {
	n, app := newNode(t), task(t, "app", mirror)
	for name, want := range map[string]string{
		"missing":                  "=503",
		"default":                  "=503", // has no auth-server
		"http://default:9091/":     "=503",
		"twin":                     "=503",
		"failing":                  "=500",
		"http://a.localhost/auth":  "=503", // the application itself
		"http://" + freeAddress(t): "=503",
		"http://" + n.http:         "=508", // the default route
	} {
		t.Log(name)
		n.serve(service("app", "host=a.localhost tls=off forward-auth="+name, app), service("default", "host=* port=80", app),
			inStack("a", service("twin", "auth-server=/", app)), inStack("b", service("twin", "auth-server=/", app)),
			service("failing", "auth-server=/ health=/", task(t, "failing", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })))
		n.expect("a.localhost/", want)
	}
}

func TestForwardAuthStaysInItsStack(t *testing.T) {
	n, app := newNode(t), task(t, "app", mirror)
	n.serve(inStack("live", service("app", "host=a.example tls=off forward-auth=login", app)),
		inStack("live", service("login", "host=login.example tls=off", app)), inStack("test", service("login", "auth-server=/", app)))
	n.expect("a.example/", "=503")
}

func TestDeployersNamesStayInTheirStacks(t *testing.T) {
	n, app := newNode(t), task(t, "app", mirror)
	for _, c := range []struct {
		name          string
		own, fullName bool
		want          string
	}{
		{"login", false, false, "=200"}, {"login", true, false, "=503"}, {"bank_login", false, true, "=200"},
		{"login", false, true, "=503"}, {"bank_login", true, false, "=503"},
	} {
		site := inStack("shop", service("app", "host=a.example tls=off forward-auth="+c.name, app))
		server := inStack("bank", service("login", "auth-server=/", app))
		if server.FullName = c.fullName; c.own {
			site.OwnAuth = []string{c.name}
		}
		n.serve(site, server)
		n.expect("a.example/", c.want)
	}
}

// answerTo returns the status and body of the response to a request, or the error.
func answerTo(c *http.Client, req *http.Request) string {
	res, err := c.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return fmt.Sprintf("=%d %s", res.StatusCode, body)
}
