package access_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/guard"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/check"
	featuresaccess "github.com/meshd/meshd/meshd/features/access"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/access/sso/ssotest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// rig is a manager with an open port for users.
type rig struct {
	*apitest.Rig
	port, audit string
	roots       *x509.CertPool
}

func portOf(l net.Listener) string { return fmt.Sprint(l.Addr().(*net.TCPAddr).Port) }

func newRig(t *testing.T) *rig {
	r := &rig{audit: filepath.Join(t.TempDir(), "audit"), roots: x509.NewCertPool()}
	log := must(os.Create(r.audit))
	r.Rig = apitest.New(t, func(c *api.Config) {
		c.Audit, c.Trusts = log, func([]*x509.Certificate) error { return io.EOF } // --tlsverify has no say
	})
	p := &featuresaccess.Port{
		Host: "127.0.0.1", Serve: r.Server.Serve, Open: func(uint16) error { return nil }, Log: slog.New(slog.DiscardHandler),
	}
	detach, node := p.Attach(r.Control, "node1id"), httptest.NewServer(p)
	t.Cleanup(func() { node.Close(); detach(); p.Wait(); log.Close() })
	r.Control.Tunnels = membertest.Tunnels{"node1id": node.Listener.Addr().String()}
	free := must(net.Listen("tcp", "127.0.0.1:0"))
	free.Close()
	r.port = portOf(free)
	opened := r.Do("POST", accessapi.SetAPI.Path, accessapi.UpdateAPI{Listen: &r.port, Names: &[]string{"api.example.com"}}).Want(200, r.port)
	r.roots.AppendCertsFromPEM([]byte(apitest.Decode[report.API](opened).CA))
	return r
}

func (r *rig) add(name, role string) tls.Certificate {
	key, csr, _ := certs.NewRequest()
	res := r.Do("POST", accessapi.Add.Path, accessapi.AddCredential{Name: name, Role: role, Life: time.Hour, CSR: string(csr)}).Want(201, name)
	return must(tls.X509KeyPair([]byte(apitest.Decode[report.Issued](res).Certificate), key))
}

func (r *rig) dial(name string, cert ...tls.Certificate) (net.Conn, error) {
	return tls.Dial("tcp", "127.0.0.1:"+r.port, &tls.Config{RootCAs: r.roots, ServerName: name, Certificates: cert})
}

func (r *rig) with(cert ...tls.Certificate) *apitest.Rig {
	as := *r.Rig
	as.Client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return r.dial("node1", cert...)
	}}}
	return &as
}

func TestSetting(t *testing.T) {
	r := newRig(t)
	ann := r.with(r.add("ann", "admin"))
	publish := func(port string) apitest.Response {
		return r.Do("POST", "/services/create", `{"Name":"s`+port+`","TaskTemplate":{"ContainerSpec":{"Image":"a"}},"EndpointSpec":{"Ports":[{"TargetPort":1,"PublishedPort":`+port+`}]}}`)
	}
	publish(r.port).Want(400, "--api")
	publish("8080").Want(201, "")
	for listen, want := range map[string]string{"": "takes", ":0": "takes", ":65536": "takes", "node1:1": "takes", ":2377": "managers", ":7946": "gossip", ":443": "reserved", ":30001": "reserved", ":8080": "s8080"} {
		r.Do("POST", accessapi.SetAPI.Path, accessapi.UpdateAPI{Listen: &listen}).Want(400, want)
	}
	r.Do("POST", accessapi.SetAPI.Path, `{"Names":["a:1"]}`).Want(400, "without a port")
	busy := must(net.Listen("tcp", "127.0.0.1:0"))
	defer busy.Close()
	r.Do("POST", accessapi.SetAPI.Path, accessapi.UpdateAPI{Listen: new(portOf(busy))}).Want(409, "in use")
	for name, want := range map[string]bool{"api.example.com": true, "192.0.2.1": true, "other.example.com": false} {
		if c, err := r.dial(name); (err == nil) != want {
			t.Errorf("%s: %v, want success: %v", name, err, want)
		} else if want {
			c.Close()
		}
	}
	ann.Do("POST", "/swarm/leave?force=1", nil).Want(403, "socket")
	ann.Do("POST", accessapi.SetAPI.Path, `{"Listen":"off"}`).Want(200, "{}")
	if _, err := r.dial("node1"); err == nil {
		t.Error("the port is still open")
	}
	r.Do("POST", accessapi.SetAPI.Path, accessapi.UpdateAPI{Listen: &r.port}).Want(200, "")
	ann.Do("DELETE", accessapi.Remove.Path+"?name=ann", nil).Want(200, "IDs")
	ann.Do("GET", accessapi.Self.Path, nil).Want(401, "removed")
}

func TestAuthorities(t *testing.T) {
	r := newRig(t)
	user, nodes := r.add("node1", "admin"), must(certs.NewCA())
	r.Change(func(tx *store.Tx) error {
		c := *tx.Cluster()
		c.RootCert, c.RootKey = nodes.CertPEM(), nodes.KeyPEM()
		tx.Update(&c)
		return nil
	})
	var own *certs.CA
	r.Control.Store().View(func(v *store.View) { own = must(certs.ParseCA(v.Cluster().API.Cert, v.Cluster().API.Key)) })
	key, csr, _ := certs.NewRequest()
	for _, cert := range [][]byte{
		must(nodes.Sign(csr, certs.Identity{NodeID: "node1id", ClusterID: "clusterid", Role: certs.RoleManager}, 0)),
		must(own.SignClient(csr, pkix.Name{SerialNumber: user.Leaf.Subject.SerialNumber}, user.Leaf.NotAfter)), // a former manager has this key
	} {
		r.with(must(tls.X509KeyPair(cert, key))).Do("GET", "/services", nil).Want(401, "not from this cluster")
	}
	root := must(tls.X509KeyPair(nodes.CertPEM(), nodes.KeyPEM())).Leaf
	if certs.VerifyChain([]*x509.Certificate{root}, []*x509.Certificate{r.add("node1id", "admin").Leaf}, time.Now(), x509.ExtKeyUsageAny) == nil {
		t.Error("nodes trust a user's certificate")
	}
	if _, err := user.Leaf.Verify(x509.VerifyOptions{Roots: r.roots}); err == nil {
		t.Error("clients trust a user's certificate as a server's")
	}
}

func TestTokensAndStrangers(t *testing.T) {
	r := newRig(t)
	ann := r.with(r.add("ann", "admin"))
	vic := accessapi.AddCredential{Name: "vic", Role: "viewer", Life: time.Hour}
	token := "Bearer " + apitest.Decode[report.Issued](ann.Do("POST", accessapi.Add.Path, vic)).Token
	for range 30 {
		r.with().Do("POST", "/services/create", nil).Want(401, "needs a credential")
	}
	for _, at := range []*apitest.Rig{r.Rig, r.with(), ann} {
		at.Do("GET", accessapi.List.Path, nil, "Authorization", token).Want(403, "vic is viewer")
		at.Do("GET", accessapi.Self.Path, nil, "Authorization", token+"x").Want(401, "")
	}
	r.Do("GET", accessapi.Self.Path, nil, "Authorization", "Bearer other").Want(200, "admin")
	r.Do("DELETE", accessapi.Remove.Path+"?name=ann", nil).Want(200, "")
	r.Do("GET", accessapi.Self.Path, nil, "Authorization", token).Want(401, "")
	if log := string(must(os.ReadFile(r.audit))); strings.Count(log, "/services/create") != 20 || !strings.Contains(log, `"name":"ann","role":"admin"`) {
		t.Errorf("want ann and 20 strangers in the audit log:\n%s", log)
	}
	for _, bad := range []string{`"Role":"root"`, `"Stacks":[""]`, `"Stacks":["a,b"]`, `"Role":"admin","Stacks":["a"]`, `"Life":0`, `"Name":"a\nb"`, `"CSR":"x"`} {
		r.Do("POST", accessapi.Add.Path, `{"Name":"a","Role":"viewer","Life":1000000000000,`+bad+"}").Want(400, "")
	}
}

func TestLifeOfALogin(t *testing.T) {
	r := newRig(t)
	s := signOn{Issuer: ssotest.Start(t), admin: r.Rig, stranger: r.with()}
	s.trust("dev", "oidc", rules{"groups": {"developers"}}).Want(201, "")
	for range 30 {
		s.stranger.Do("POST", accessapi.BeginLogin.Path+"?name=x", accessapi.StartLogin{Issuer: s.URL, RedirectURL: s.URL}).Want(200, "")
	}
	token := "Bearer " + apitest.Decode[accessapi.LoggedIn](s.login(s.Token("meshd", s.Person)).Want(200, "")).Token
	log := string(must(os.ReadFile(r.audit)))
	if strings.Count(log, accessapi.BeginLogin.Path) != 20 || !strings.Contains(log, "ada@example.com") {
		t.Errorf("want 20 strangers and ada in the audit log:\n%s", log)
	}

	post := func(path string, body any) apitest.Response {
		return s.stranger.Do("POST", report.DraftsPath+path, body, "Authorization", token)
	}
	draft := apitest.Decode[report.Draft](post("create", report.DraftRequest{Name: "shop"}).Want(201, "")).ID
	post(draft+"/services/create", `{"Name":"shop_web","Labels":{"`+store.StackLabel+`":"shop"},"TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}`).Want(201, "")
	post(draft+"/commit", nil).Want(200, "")
	r.Do("GET", report.ListDeploys.For("shop").Path, nil).Want(200, `"ada@example.com"`)

	stream := must(r.dial("node1"))
	defer stream.Close()
	stream.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(stream, "GET /events HTTP/1.1\r\nHost: node1\r\nAuthorization: %s\r\n\r\n", token)
	res := must(http.ReadResponse(bufio.NewReader(stream), nil))
	defer res.Body.Close()
	r.Do("POST", accessapi.SetDashboardUsers.Path, `{"Dashboard":"d","Users":[{"ID":"1","Name":"bob","Role":"admin"}]}`).Want(204, "")
	backup := string(r.Do("GET", "/mesh/backup", nil).Body)
	r.Do("DELETE", accessapi.Remove.Path+"?name=dev", nil).Want(200, "")
	if _, err := io.ReadAll(res.Body); res.StatusCode != 200 || os.IsTimeout(err) {
		t.Errorf("status %d, %v; want a stream that ends with its trust", res.StatusCode, err)
	}
	r.Do("POST", "/mesh/restore?force=1", backup).Want(200, "ada@example.com").Want(200, `"dev"`).Want(200, `"bob"`)
}

// replica is a manager that can be cut off, and that gets a change only at its next barrier.
type replica struct {
	*membertest.Control
	cut     atomic.Bool
	pending func(*store.Tx) error
}

func (c *replica) Barrier(ctx context.Context) error {
	if c.cut.Load() {
		<-ctx.Done()
	} else if change := c.pending; change != nil {
		c.pending = nil
		return store.Transact(ctx, c.Store(), c, change)
	}
	return ctx.Err()
}

func TestLossOfAccess(t *testing.T) {
	for why, limit := range map[string]time.Duration{"removed": time.Second, "expired": time.Minute, "cut off": 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			node, control := membertest.New(t)
			c, g := &replica{Control: control}, guard.NewGuard(node)
			node.SetState(swarm.LocalNodeStateActive, c)
			var err error
			for range 40 {
				_, err = g.Identify(t.Context(), nil, credential.OfToken("meshd_"))
			}
			if fault.Of(err).Status != http.StatusTooManyRequests {
				t.Errorf("got %v, want a limit on attempts", err)
			}
			var proof credential.Proof
			control.Store().View(func(v *store.View) {
				other := &store.Tx{View: v}
				proof = credential.OfToken(must(credential.Issue(other, store.Credential{Name: "ann", Role: "viewer", Expires: time.Now().Add(time.Minute)}, "")).Token)
				issued := other.Changes()[0].New
				c.pending = func(tx *store.Tx) error { tx.Create(issued); return nil }
			})
			time.Sleep(time.Millisecond)
			u := must(g.Identify(t.Context(), nil, proof))
			client, server := net.Pipe()
			r, done := g.While(&http.Request{}, server, u, func(v *store.View) bool { return proof.Find(v) != nil })
			defer done()
			if time.Sleep(10 * time.Second); r.Context().Err() != nil || access.UserOf(r.Context()).Name != "ann" {
				t.Fatal("ann's request does not continue")
			}
			if c.cut.Store(why == "cut off"); why == "removed" {
				control.Change(t, func(tx *store.Tx) error { tx.Remove(tx.Credential(u.Credential)); return nil })
			}
			client.SetDeadline(time.Now().Add(limit))
			if _, err := client.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("%s: the stream is still open: %v", why, err)
			}
			if _, err := g.Identify(t.Context(), nil, proof); err == nil {
				t.Errorf("%s: a new request is accepted", why)
			}
		})
	}
}

func TestRestartedManagerCatchesUpFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, _ := membertest.New(t)
		g := guard.NewGuard(node)
		_, _ = g.Identify(t.Context(), nil, credential.Proof{}) // starts a lease
		_, outdated := membertest.New(t)
		var issued report.Issued
		outdated.Change(t, func(tx *store.Tx) (err error) {
			issued, err = credential.Issue(tx, store.Credential{Name: "ann", Role: "admin", Expires: time.Now().Add(time.Hour)}, "")
			return err
		})
		node.SetState(swarm.LocalNodeStateActive, &replica{Control: outdated, pending: func(tx *store.Tx) error { tx.Remove(tx.Credential(issued.ID)); return nil }})
		if _, err := g.Identify(t.Context(), nil, credential.OfToken(issued.Token)); err == nil {
			t.Error("a removed credential is accepted")
		}
	})
}

func TestExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		_, c := membertest.New(t)
		c.Create(t, &store.Credential{ID: "a", Name: "ci", Expires: time.Now().Add(90 * day)}, &store.Credential{ID: "b", Expires: time.Now().Add(day)})
		p := &featuresaccess.Port{}
		defer p.Attach(c, "node1id")()
		for _, step := range []struct {
			after time.Duration
			want  string
		}{{75 * day, "1"}, {2 * day, "1 expires"}, {13 * day, "1 expired"}, {2 * day, "0"}} {
			time.Sleep(step.after)
			p.Reconcile(t.Context())
			c.Store().View(func(v *store.View) {
				got, all := fmt.Sprint(len(v.Credentials())), &check.Case{View: v, Now: time.Now()}
				for _, j := range apitest.Checks() {
					j.Find(all, "")
				}
				for _, f := range all.Findings {
					if rest, ok := strings.CutPrefix(f.Cause, "the credential of ci "); ok {
						got += " " + strings.Fields(rest)[0]
					}
				}
				if got != step.want {
					t.Errorf("credentials and problems are %q, want %q", got, step.want)
				}
			})
		}
	})
}

func FuzzToken(f *testing.F) {
	_, c := membertest.New(f)
	c.Create(f, &store.Credential{ID: "a", Expires: time.Now().Add(time.Hour)})
	f.Add("a.")
	f.Fuzz(func(t *testing.T, text string) {
		r := &http.Request{Header: http.Header{"Authorization": {"Bearer meshd_" + text}}}
		proof, found := guard.TakeProof(r)
		c.Store().View(func(v *store.View) {
			if !found || len(r.Header) > 0 || proof.Find(v) != nil {
				t.Error("a malformed token is ignored, passed on or accepted")
			}
		})
	})
}
