package proxy

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
)

func TestStreamsEndWithTheirAdmission(t *testing.T) {
	const hash = ":{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=" // of "password"
	n := newNode(t)
	for _, c := range []struct {
		labels, users string
		stays         bool
	}{
		{" allow=127.0.0.0/8", "a" + hash + "\nb" + hash, true},
		{"", "", true}, // meshd has restarted
		{"", "b" + hash, false},
		{" allow=192.0.2.0/24", "a" + hash, false},
		{" publish=eth9", "a" + hash, false},
		{" block=true", "a" + hash, false},
		{" host=b.example", "a" + hash, false},
		{" host=c.example", "a" + hash, false}, // with a response that ends soon
		{" forward-auth=login", "a" + hash, false},
	} {
		for _, upgrade := range []bool{false, true} {
			changed, change := context.WithCancel(t.Context())
			server := task(t, "t", func(w http.ResponseWriter, _ *http.Request) {
				conn, _, _ := http.NewResponseController(w).Hijack()
				defer conn.Close()
				if upgrade {
					io.WriteString(conn, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
				} else {
					io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
				}
				<-changed.Done()
				io.WriteString(conn, "more")
			})
			put := func(labels, users string) {
				s := routing.State{Services: []routing.Service{service("s", "host=www.a.example tls=off auth=users"+labels, server)}}
				s.Services = append(s.Services, service("other", "host=*.a.example tls=off", server))
				if users != "" {
					s.Secrets = map[string][]byte{"users": []byte(users)}
				}
				n.put(s)
			}
			put("", "a"+hash)
			req, _ := http.NewRequest(http.MethodGet, "http://www.a.example/", nil)
			if upgrade {
				req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
			}
			req.SetBasicAuth("a", "password")
			res, err := n.client().Transport.RoundTrip(req)
			if err != nil || res.StatusCode > http.StatusOK {
				t.Fatal(res, err)
			}
			put(c.labels, c.users)
			stays := c.stays || c.labels == " host=c.example" && !upgrade
			if stays {
				change()
			}
			late := time.AfterFunc(deadline, change)
			if text, _ := io.ReadAll(res.Body); string(text) == "more" != stays {
				t.Errorf("%+v, upgrade %v: got %q after the change", c, upgrade, text)
			}
			late.Stop()
			change()
			res.Body.Close()
		}
	}
}

func TestRestrictionEndsStreamsOfOtherSpellings(t *testing.T) {
	const guarded = " admin.path=/admin admin.allow=127.0.0.0/8,::1"
	for labels, stays := range map[string]bool{guarded + " compress=off": true, guarded + " admin.block=true": false} {
		n := newNode(t)
		changed, change := context.WithCancel(t.Context())
		server := task(t, "app", func(w http.ResponseWriter, _ *http.Request) {
			w.(http.Flusher).Flush()
			<-changed.Done()
			io.WriteString(w, "more")
		})
		n.serve(service("s", "host=a.example tls=off"+guarded, server))
		res, err := n.client().Get("http://a.example/Admin")
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatal(res, err)
		}
		n.serve(service("s", "host=a.example tls=off"+labels, server))
		if stays {
			change()
		}
		late := time.AfterFunc(deadline, change)
		if text, _ := io.ReadAll(res.Body); string(text) == "more" != stays {
			t.Errorf("%s: got %q after the change, want the stream to stay: %v", labels, text, stays)
		}
		late.Stop()
		change()
		res.Body.Close()
	}
}
