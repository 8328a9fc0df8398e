package certificates

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"net"
	"testing"

	"github.com/mholt/acmez/v3"

	"github.com/meshd/meshd/meshd/routing"
)

// The log is kept in memory, and any untrusted client can send a fake ACME challenge.
func TestUntrustedClientsDoNotFillTheLog(t *testing.T) {
	var log bytes.Buffer
	p, err := New(newNode(t.TempDir()), slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	p.Set(Want{ACME: routing.ACME{Directory: "https://127.0.0.1:1/nobody-listens-here"}, Order: map[string]*DNS{"shop.example": nil}})
	here, there := net.Pipe()
	defer here.Close()
	client := &tls.Config{ServerName: "other.example", NextProtos: []string{acmez.ACMETLS1Protocol}, InsecureSkipVerify: true}
	go func() { _ = tls.Client(there, client).Handshake() }()
	if err := tls.Server(here, &tls.Config{GetCertificate: p.Get, NextProtos: client.NextProtos}).Handshake(); err == nil {
		t.Error("there is a certificate for a check that nobody expects")
	}
	if bytes.Contains(log.Bytes(), []byte("other.example")) {
		t.Errorf("the log has %s", &log)
	}
}
