package certificates

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
)

// providerAPI is a mock of the providers' APIs. It holds the TXT records of _acme-challenge.example.
type providerAPI struct {
	mu     sync.Mutex
	values map[string]string // by ID
	last   int
}

type object = map[string]any

// providerRequest has the fields of all providers' requests.
type providerRequest struct {
	Name, Type, Content, APIKey, SecretAPIKey string
	Values                                    []string `json:"rrset_values"`
}

// mockProviders connects the providers' clients, whose URLs are fixed, to a mock on loopback. The test must not be parallel.
func mockProviders(t *testing.T) *providerAPI {
	a := &providerAPI{values: map[string]string{}}
	s := httptest.NewTLSServer(a)
	before := http.DefaultTransport
	http.DefaultTransport = &http.Transport{DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&tls.Dialer{Config: s.Client().Transport.(*http.Transport).TLSClientConfig}).DialContext(ctx, "tcp", s.Listener.Addr().String())
	}}
	t.Cleanup(func() {
		http.DefaultTransport = before
		s.Close()
	})
	return a
}

func (a *providerAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body providerRequest
	json.NewDecoder(r.Body).Decode(&body)
	status, reply := http.StatusForbidden, object{"status": "ERROR", "code": 403, "message": "wrong key", "errors": []object{{"message": "wrong key"}}}
	if r.Header.Get("Authorization") == "Bearer right" || body.APIKey == "k" && body.SecretAPIKey == "right" {
		status, reply = a.serve(r, body)
	}
	time.Sleep(20 * time.Millisecond) // concurrent clients act on stale replies
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(reply)
}

func (a *providerAPI) serve(r *http.Request, body providerRequest) (int, object) {
	const (
		porkbun    = "POST api.porkbun.com/api/json/v3/dns/"
		gandi      = "api.gandi.net/v5/livedns/domains/example"
		gandiSet   = gandi + "/records/_acme-challenge/TXT"
		cloudflare = "api.cloudflare.com/client/v4/zones"
	)
	a.mu.Lock()
	defer a.mu.Unlock()
	id := r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]
	record := func(id string) object {
		return object{"id": id, "type": "TXT", "name": "_acme-challenge.example", "content": strconv.Quote(a.values[id])}
	}
	switch r.Method + " " + r.Host + r.URL.Path {
	case porkbun + "create/example", "POST " + cloudflare + "/z/dns_records":
		if body.Name == "_acme-challenge" && body.Type == "TXT" {
			id := a.add(body.Content)
			return http.StatusOK, object{"status": "SUCCESS", "id": json.Number(id), "result": record(id)}
		}
	case porkbun + "delete/example/" + id, "DELETE " + cloudflare + "/z/dns_records/" + id:
		defer delete(a.values, id)
		return http.StatusOK, object{"status": "SUCCESS", "result": record(id)}
	case porkbun + "deleteByNameType/example/TXT/_acme-challenge", "PUT " + gandiSet, "DELETE " + gandiSet:
		clear(a.values)
		for _, v := range body.Values {
			a.add(v)
		}
		return http.StatusOK, object{"status": "SUCCESS"}
	case "GET " + gandi:
		return http.StatusOK, object{"domain_records_href": "https://" + gandi + "/records"}
	case "GET " + gandiSet:
		var quoted []string
		for _, v := range a.values {
			quoted = append(quoted, strconv.Quote(v))
		}
		if len(quoted) > 0 {
			return http.StatusOK, object{"rrset_values": quoted}
		}
	case "GET " + cloudflare:
		return http.StatusOK, object{"result": []object{{"id": "z", "name": "example"}}}
	case "GET " + cloudflare + "/z/dns_records":
		var all []object
		for id := range a.values {
			all = append(all, record(id))
		}
		return http.StatusOK, object{"result": all}
	}
	return http.StatusNotFound, object{"code": 404, "message": "not found"}
}

func (a *providerAPI) add(value string) (id string) {
	a.last++
	id = strconv.Itoa(a.last)
	a.values[id] = strings.Trim(value, `"`)
	return id
}

func (a *providerAPI) texts() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Values(a.values))
}

// memoryLocks implements certmagic.Locker. Locks in files take a second to change hands.
type memoryLocks struct{ byName sync.Map }

func (l *memoryLocks) Lock(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	mu, _ := l.byName.LoadOrStore(name, new(sync.Mutex))
	mu.(*sync.Mutex).Lock()
	return nil
}

func (l *memoryLocks) Unlock(_ context.Context, name string) error {
	mu, _ := l.byName.Load(name)
	mu.(*sync.Mutex).Unlock()
	return nil
}

// Two nodes order for a domain and its wildcard at once. Each adds and removes only its own record.
func TestOrdersShareRecordName(t *testing.T) {
	names := certificatestest.NewDNS(t)
	for provider, account := range map[string]string{
		"porkbun":    `"api_key": "k", "api_secret_key": "right"`,
		"gandi":      `"bearer_token": "right"`,
		"cloudflare": `"api_token": "right"`,
		"rfc2136":    fmt.Sprintf(`"server": %q, "key_name": %q, "key": %q`, names.Address, names.KeyName, names.Key),
	} {
		t.Run(provider, func(t *testing.T) {
			api, locks := mockProviders(t), new(memoryLocks)
			solver := func(account string) acmez.Solver {
				d := ParseDNS("zone", fmt.Appendf(nil, `{"provider": %q, "resolvers": [%q], %s}`, provider, names.Address, account), nil)
				if d.Err != nil {
					t.Fatal(d.Err)
				}
				return d.solver(locks)
			}
			challenge := func(i int) acme.Challenge {
				return acme.Challenge{Identifier: acme.Identifier{Value: "example"}, KeyAuthorization: strconv.Itoa(i)}
			}
			solvers := []acmez.Solver{solver(account), solver(account)}
			var want []string
			var orders sync.WaitGroup
			for i, s := range solvers {
				want = append(want, challenge(i).DNS01KeyAuthorization())
				orders.Go(func() {
					if err := s.Present(t.Context(), challenge(i)); err != nil {
						t.Error(err)
					}
				})
			}
			orders.Wait()
			check := func(want []string) {
				t.Helper()
				if got := append(api.texts(), names.Texts()...); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
					t.Fatalf("records %q, want %q", got, want)
				}
			}
			check(want)
			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			for i, s := range solvers {
				if err := s.CleanUp(canceled, challenge(i)); err != nil {
					t.Error(err)
				}
				check(want[i+1:])
			}
			if wrong := strings.Replace(account, "right", "mistyped", 1); wrong != account {
				err := solver(wrong).Present(t.Context(), challenge(0))
				if err == nil || !strings.Contains(err.Error(), "wrong key") || strings.Contains(err.Error(), "mistyped") {
					t.Errorf("with a wrong key: %v, want the provider's message without the key", err)
				}
			}
		})
	}
}
