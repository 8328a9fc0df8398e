package portcheck

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

func TestHandlers(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, "word\n")
			conn.Close()
		}
	}()
	at := l.Addr().(*net.TCPAddr).AddrPort()
	s, p := storetest.New()
	worker := &store.Node{DataAddr: netip.MustParseAddr("127.0.0.1")}
	worker.ID = "worker"
	other := &store.Node{DataAddr: netip.IPv4Unspecified()}
	other.ID = "unspecified"
	storetest.Create(t, s, p, worker, other)
	answer := managerHandler(s)
	for _, c := range []struct {
		from, at string
		req      request
		want     int
	}{
		{"worker", "127.0.0.2:999", request{Port: at.Port(), Word: "word"}, http.StatusOK},
		{"worker", "192.0.2.1:999", request{Port: at.Port(), Word: "word"}, http.StatusBadRequest}, // a remote node that claims a loopback address
		{"unspecified", "192.0.2.1:999", request{Port: at.Port(), Word: "word"}, http.StatusBadRequest},
		{"worker", "127.0.0.2:999", request{at.Port(), "word", at.Addr()}, http.StatusBadRequest}, // a loopback address as that of another device
		{"unknown", "127.0.0.2:999", request{Port: at.Port(), Word: "word"}, http.StatusBadRequest},
		{"worker", "127.0.0.2:999", request{Port: 0, Word: "word"}, http.StatusBadRequest},
		{"worker", "127.0.0.2:999", request{Port: at.Port(), Word: ""}, http.StatusBadRequest},
		{"worker", "127.0.0.2:999", request{Port: at.Port(), Word: "SSH-2.0"}, http.StatusBadRequest},
	} {
		body, _ := json.Marshal(c.req)
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, Path, strings.NewReader(string(body)))
		r.RemoteAddr = c.at
		answer(w, r.WithContext(rpc.WithPeer(t.Context(), certs.Identity{NodeID: c.from})))
		var got doctor.CallResult
		if err := json.Unmarshal(w.Body.Bytes(), &got); w.Code != c.want || c.want == http.StatusOK && (err != nil || got.Error != "") {
			t.Errorf("%s sends %+v: %d %s", c.from, c.req, w.Code, w.Body)
		}
	}
	for query, want := range map[string]int{
		url.Values{"to": {at.String()}, "word": {"word"}}.Encode(): http.StatusOK,
		url.Values{"to": {at.String()}}.Encode():                   http.StatusBadRequest,
		url.Values{"to": {"localhost"}, "word": {"word"}}.Encode(): http.StatusBadRequest,
	} {
		w := httptest.NewRecorder()
		ServeNode(w, httptest.NewRequest(http.MethodGet, NodePath+"?"+query, nil))
		if w.Code != want || want == http.StatusOK && strings.TrimSpace(w.Body.String()) != `{"Error":""}` {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		}
	}
}

// A worker may claim another machine's address. The manager must not reveal which ports are open on that machine.
func TestPortsOfOthersStaySecret(t *testing.T) {
	open, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	go func() {
		for {
			conn, err := open.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed.Close()
	s, p := storetest.New()
	worker := &store.Node{DataAddr: netip.MustParseAddr("127.0.0.1")}
	worker.ID = "worker"
	storetest.Create(t, s, p, worker)
	answer := managerHandler(s)
	ask := func(source string, at net.Addr) string {
		body, _ := json.Marshal(request{Port: at.(*net.TCPAddr).AddrPort().Port(), Word: "word"})
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, Path, strings.NewReader(string(body)))
		r.RemoteAddr = source
		answer(w, r.WithContext(rpc.WithPeer(t.Context(), certs.Identity{NodeID: "worker"})))
		return w.Body.String()
	}
	var ofOpen, ofClosed, own string
	var all sync.WaitGroup
	all.Go(func() { ofOpen = ask("127.0.0.2:999", open.Addr()) })
	all.Go(func() { ofClosed = ask("127.0.0.2:999", closed.Addr()) })
	all.Go(func() { own = ask("127.0.0.1:999", closed.Addr()) })
	all.Wait()
	if ofOpen != ofClosed {
		t.Errorf("an open port: %s, a closed one: %s", ofOpen, ofClosed)
	}
	if !strings.Contains(own, "refused") {
		t.Errorf("a node that asks from its own address does not learn why: %s", own)
	}
}

func TestAddressesOfThisMachine(t *testing.T) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range own {
		if p := netip.MustParsePrefix(a.String()); !isLocalAddr(p.Addr()) {
			t.Errorf("%s is an address of this machine", p)
		}
	}
	for text, want := range map[string]bool{"127.0.0.2": true, "::ffff:127.0.0.1": true, "0.0.0.0": true, "::": true, "192.0.2.1": false, "2001:db8::1": false} {
		if got := isLocalAddr(netip.MustParseAddr(text)); got != want {
			t.Errorf("%s: %v", text, got)
		}
	}
}
