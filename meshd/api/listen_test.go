package api

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/wire"
)

// TestRevokedCertificateEndsRequests checks that the connection of a long request is closed when the client's certificate
// is no longer trusted.
func TestRevokedCertificateEndsRequests(t *testing.T) {
	checks := 0
	s := New(Config{Trusts: func([]*x509.Certificate) error {
		if checks++; checks > 3 {
			return errors.New("revoked")
		}
		return nil
	}})
	s.trustInterval = time.Millisecond
	server, client := net.Pipe()
	r := httptest.NewRequest("GET", "/events", nil)
	r.TLS = &tls.ConnectionState{}
	r = r.WithContext(wire.WithConn(t.Context(), server))
	s.scheduleTrustCheck(r)
	_ = client.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, io.EOF) || checks != 4 {
		t.Errorf("%v after %d checks", err, checks)
	}
	w := httptest.NewRecorder()
	if s.serveTrusted(w, r); w.Code != 401 {
		t.Errorf("next request: status %d, want 401", w.Code)
	}
}
