package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// handshakeTime is the timeout of a TLS handshake with a task. Unlike a TCP handshake, it waits for the application.
const handshakeTime = 10 * time.Second

// taskTrust says which certificates of a task are accepted. It is part of a backend's key, so a route never uses a connection that
// was verified by other rules.
type taskTrust struct {
	route.TaskTLS
	roots string // the content of the secret CA
}

// taskTrust returns the rules for the certificates of t's tasks, or the zero value if they do not use HTTPS.
func (v *view) taskTrust(t *target) taskTrust {
	if t.Protocol != route.HTTPS {
		return taskTrust{}
	}
	trust := taskTrust{t.TaskTLS, string(v.state.Secrets[t.TaskTLS.CA])}
	name := t.service.Name
	if len(t.Hosts) > 0 && t.Hosts[0] != route.AnyHost {
		name = strings.Replace(t.Hosts[0], "*", "any", 1)
	}
	trust.ServerName = cmp.Or(trust.ServerName, name)
	if trust.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(trust.roots)) {
		v.fail(t, fmt.Errorf("secret %s of the label %s is missing, or has no certificate in PEM format", trust.CA, label.HTTPTaskCA))
	}
	return trust
}

// errOnlyHTTP1 means that a task with HTTPS has declined HTTP/2.
var errOnlyHTTP1 = errors.New("the task does not speak HTTP/2")

// dialTLS returns a dial function that offers the given protocols. It completes the handshake itself, so that a failure matches
// errDial and any request can go to another task.
func (b *backend) dialTLS(protocols ...string) func(context.Context) (net.Conn, error) {
	cfg := &tls.Config{
		ServerName: b.trust.ServerName, InsecureSkipVerify: b.trust.Insecure, NextProtos: protocols, ClientSessionCache: tls.NewLRUClientSessionCache(1),
	}
	if b.trust.CA != "" {
		cfg.RootCAs = x509.NewCertPool()
		cfg.RootCAs.AppendCertsFromPEM([]byte(b.trust.roots))
	}
	return func(ctx context.Context) (net.Conn, error) {
		raw, err := b.dial(ctx)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, handshakeTime)
		defer cancel()
		conn := tls.Client(raw, cfg)
		if err := conn.HandshakeContext(ctx); err != nil {
			raw.Close()
			b.handshakeErr.Store(&err)
			return nil, fmt.Errorf("%w: %w", errDial, err)
		}
		if b.handshakeErr.Store(nil); protocols[0] == "h2" && conn.ConnectionState().NegotiatedProtocol != "h2" {
			conn.Close()
			b.onlyHTTP1.Store(true)
			return nil, errOnlyHTTP1
		}
		return conn, nil
	}
}

// handshakeProblem describes the first task whose last TLS handshake failed, or returns "" if there is none.
func (t *target) handshakeProblem() string {
	for _, b := range t.backends {
		if err := b.handshakeErr.Load(); err != nil {
			// The error is quoted because it may contain names from the task's certificate.
			return fmt.Sprintf("HTTPS to task %s failed: %q; check the labels %s, %s and %s", b.name, *err, label.HTTPPort, label.HTTPTaskCA, label.HTTPTaskName)
		}
	}
	return ""
}
