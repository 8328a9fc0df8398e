package proxy

import (
	"crypto/tls"
	"encoding/base64"
	"net/http"
	"slices"

	"golang.org/x/net/http/httpguts"

	"github.com/meshd/meshd/meshd/features/web/proxy/login"
	"github.com/meshd/meshd/meshd/routing/route"
)

// This file admits clients by their certificates. The handshake only asks for a certificate and proves that the client has its
// key. Each request is verified against the authorities of its own route, because a connection can carry requests for any host
// and outlives changes of labels.

// askForCertificates returns a tls.Config.GetConfigForClient. Only hosts that need a certificate ask for one, since browsers then
// show a dialog.
func (p *Proxy) askForCertificates(base *tls.Config) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	return func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		v, host := p.view.Load(), hostOf(hello.ServerName)
		all := v.clientCAs[route.AnyHost]
		if v.table.HasHost(host) {
			all = slices.Concat(v.clientCAs[host], v.clientCAs[route.Wildcard(host)])
		}
		if len(all) == 0 {
			return nil, nil
		}
		c := base.Clone()
		c.ClientAuth, c.ClientCAs = tls.RequestClientCert, login.Pool(all) // clients choose their certificate by these
		c.SessionTicketsDisabled = true                                    // a client that resumes a session without a certificate would never be asked for one
		return c, nil
	}
}

// certified reports whether the client has a certificate that the route admits. If not, it writes an error page.
func (x *exchange) certified() bool {
	state := x.request.TLS
	switch {
	case state != nil && x.target.clientCA.Admits(state.PeerCertificates, x.start):
		own := state.PeerCertificates[0]
		x.extra = append(x.extra, route.Header{Name: "X-Forwarded-Tls-Client-Cert", Value: base64.StdEncoding.EncodeToString(own.Raw)})
		if subject := own.Subject.String(); httpguts.ValidHeaderFieldValue(subject) {
			x.extra = append(x.extra, route.Header{Name: "X-Forwarded-Tls-Client-Subject", Value: subject})
		}
		return true
	case state != nil && hostOf(state.ServerName) != x.host:
		// Browsers use one connection for all hosts of a certificate. This status makes them open another.
		x.page(http.StatusMisdirectedRequest, "This address needs a client certificate, and a connection for its own host name.")
	default:
		if x.request.ProtoMajor < 3 {
			x.Header().Set("Connection", "close") // only a new handshake can bring a certificate
		}
		x.page(http.StatusForbidden, "This address needs a valid client certificate.")
	}
	return false
}
