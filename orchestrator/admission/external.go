package admission

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// externalTimeout limits one request to an external CA.
	externalTimeout = 5 * time.Second
	// allExternalTimeout limits the requests to all external CAs together. Nodes wait for half a
	// minute.
	allExternalTimeout = 15 * time.Second
	// maxExternalReply limits the size of a reply.
	maxExternalReply = 1 << 20
)

// externalCAsFor returns the external CAs that sign for a root.
func externalCAsFor(rootPEM []byte, all []*swarm.ExternalCA) []*swarm.ExternalCA {
	var out []*swarm.ExternalCA
	for _, e := range all {
		if e != nil && certs.SameCert([]byte(e.CACert), rootPEM) {
			out = append(out, e)
		}
	}
	return out
}

// withRootCerts returns the external CAs with their root certificates. A CA without one signs for
// the current root. This is stored, because the swarm may switch to another root.
func withRootCerts(all []*swarm.ExternalCA, current []byte) []*swarm.ExternalCA {
	var out []*swarm.ExternalCA
	for _, e := range all {
		next := *e
		next.CACert = cmp.Or(next.CACert, string(current))
		out = append(out, &next)
	}
	return out
}

// FillRootCerts returns the requested external CAs with their root certificates, like
// withRootCerts. CAs that are stored without a root certificate keep none: earlier versions never
// used them, and an unrelated change must not enable them.
func FillRootCerts(stored, requested []*swarm.ExternalCA, current []byte) []*swarm.ExternalCA {
	out := withRootCerts(requested, current)
	for i, e := range requested {
		if slices.ContainsFunc(stored, func(s *swarm.ExternalCA) bool {
			return s != nil && s.CACert == "" && e.CACert == "" && s.URL == e.URL && s.Protocol == e.Protocol && maps.Equal(s.Options, e.Options)
		}) {
			out[i] = e
		}
	}
	return out
}

// CheckExternalCAs validates external CAs. A CA without a root certificate signs for the current
// root.
func CheckExternalCAs(all []*swarm.ExternalCA) error {
	for _, e := range all {
		if e == nil {
			return rpc.Errorf(errdefs.ErrInvalidArgument, "external CA must not be null")
		}
		u, err := url.Parse(e.URL)
		switch {
		case e.Protocol != "" && !strings.EqualFold(string(e.Protocol), string(swarm.ExternalCAProtocolCFSSL)):
			return rpc.Errorf(errdefs.ErrInvalidArgument, "external CA %s: unknown protocol %q, use cfssl", e.URL, e.Protocol)
		case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "":
			return rpc.Errorf(errdefs.ErrInvalidArgument, "external CA: invalid URL %q", e.URL)
		}
	}
	return nil
}

// Messages of cfssl's signing API (POST /api/v1/cfssl/sign).
type (
	cfsslRequest struct {
		Hosts   []string     `json:"hosts"`
		Request string       `json:"certificate_request"`
		Subject cfsslSubject `json:"subject"`
		Profile string       `json:"profile,omitempty"`
	}
	cfsslSubject struct {
		CN    string      `json:"CN"`
		Names []cfsslName `json:"names"`
	}
	cfsslName struct {
		O  string `json:"O,omitempty"`
		OU string `json:"OU,omitempty"`
	}
	// cfsslInfo requests the CA's certificate (POST /api/v1/cfssl/info).
	cfsslInfo struct {
		Label string `json:"label"`
	}
	cfsslReply struct {
		Success bool `json:"success"`
		Result  struct {
			Certificate string `json:"certificate"`
		} `json:"result"`
		Errors []struct {
			Message string `json:"message"`
		} `json:"errors"`
	}
)

// externalClient sends requests to external CAs for a manager.
type externalClient struct {
	// rootPEM is the root certificate for which the CAs sign.
	rootPEM []byte
	// certificate returns the manager's certificate, by which a CA can authenticate it. It may be
	// nil.
	certificate func(*tls.CertificateRequestInfo) (*tls.Certificate, error)
}

// sign gets a node's certificate from the first external CA that returns a valid one.
func (c externalClient) sign(ctx context.Context, all []*swarm.ExternalCA, csr []byte, id certs.Identity) ([]byte, error) {
	if len(all) == 0 {
		return nil, rpc.Errorf(errdefs.ErrUnavailable, "no external CA signs for the swarm's root, and the swarm does not have its key")
	}
	hosts := []string{string(id.Role), id.NodeID}
	if id.Role == certs.RoleManager {
		hosts = append(hosts, "swarm-ca") // as in Swarm; CAs may have rules for it
	}
	request := cfsslRequest{
		Hosts: hosts, Request: string(csr),
		Subject: cfsslSubject{CN: id.NodeID, Names: []cfsslName{{O: id.ClusterID, OU: string(id.Role)}}},
	}
	var failed []string
	for _, e := range all {
		request.Profile = e.Options[optionProfile]
		cert, err := c.post(ctx, e.URL, request)
		if err == nil { // the CA may have changed the identity
			err = certs.CheckCert(cert, csr, c.rootPEM, id)
		}
		if err == nil {
			return cert, nil
		}
		failed = append(failed, fmt.Sprintf("external CA %s: %v", e.URL, err))
	}
	return nil, rpc.Errorf(errdefs.ErrUnavailable, "%s", strings.Join(failed, "; "))
}

// root returns the root certificate of an external CA.
func (c externalClient) root(ctx context.Context, e *swarm.ExternalCA) ([]byte, error) {
	if e.CACert != "" {
		return []byte(e.CACert), nil
	}
	base, found := strings.CutSuffix(e.URL, "/sign")
	if !found {
		return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "external CA %s: specify its root certificate (cacert=FILE)", e.URL)
	}
	cert, err := c.post(ctx, base+"/info", cfsslInfo{})
	if err != nil {
		return nil, rpc.Errorf(errdefs.ErrUnavailable, "cannot get the root certificate of external CA %s; specify it (cacert=FILE): %v", e.URL, err)
	}
	return cert, nil
}

// post sends one request to a CA and returns the certificate in the reply.
func (c externalClient) post(ctx context.Context, url string, request any) ([]byte, error) {
	client := c.http() // before the timeout starts: the first call reads all of the system's roots
	ctx, cancel := context.WithTimeout(ctx, externalTimeout)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var out cfsslReply
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxExternalReply)).Decode(&out); err != nil {
		return nil, fmt.Errorf("response %s: %w", resp.Status, err)
	}
	if !out.Success || out.Result.Certificate == "" {
		return nil, fmt.Errorf("request rejected: %s %v", resp.Status, out.Errors)
	}
	return []byte(out.Result.Certificate), nil
}

// http returns a client that trusts the CA's own root and the system's roots.
func (c externalClient) http() *http.Client {
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	pool.AppendCertsFromPEM(c.rootPEM)
	return &http.Client{Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{RootCAs: pool, GetClientCertificate: c.certificate},
	}}
}
