package connect

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/context/docker"
	"github.com/moby/moby/client"
	"golang.org/x/net/proxy"
)

const dialTimeout = 15 * time.Second

// proxyFor returns the proxy that HTTPS_PROXY and NO_PROXY select for a host and port, or nil if there is none.
func proxyFor(address string) (*url.URL, error) {
	return http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
}

// DialTLS connects to the port for users, through HTTPS_PROXY if that applies to the address.
func DialTLS(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	via, err := proxyFor(address)
	if err != nil {
		return nil, err
	}
	var conn net.Conn
	if via == nil {
		conn, err = proxy.Direct.DialContext(ctx, "tcp", address)
	} else if conn, err = tunnel(ctx, via, address); err != nil {
		err = Error{fmt.Sprintf("cannot reach %s through the proxy %s: %v; NO_PROXY lists the hosts that need none", address, via.Host, err)}
	}
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(address)
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secured, nil
}

// tunnel connects through a proxy. net/http does that only for its own requests.
func tunnel(ctx context.Context, via *url.URL, address string) (net.Conn, error) {
	dialer, port := proxy.ContextDialer(proxy.Direct), "80"
	if via.Scheme == "https" {
		dialer, port = &tls.Dialer{}, "443"
	} else if via.Scheme != "http" {
		socks, err := proxy.FromURL(via, proxy.Direct)
		if err != nil {
			return nil, err
		}
		return socks.(proxy.ContextDialer).DialContext(ctx, "tcp", address)
	}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(via.Hostname(), cmp.Or(via.Port(), port)))
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	r := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if password, _ := via.User.Password(); via.User != nil {
		r.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(via.User.Username()+":"+password)))
	}
	var res *http.Response
	if err = r.Write(conn); err == nil {
		// The reader cannot take too much, since the client speaks first in TLS.
		res, err = http.ReadResponse(bufio.NewReader(conn), r) //nolint:bodyclose // the body is the tunnel
	}
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("it responded with %d %s", res.StatusCode, http.StatusText(res.StatusCode))
	}
	if err != nil {
		conn.Close()
		return nil, cmp.Or(ctx.Err(), err)
	}
	return conn, nil
}

// proxyOptions returns nothing unless a context has TLS and needs a proxy. Docker's client would bypass the proxy for builds, shells and
// meshd's own routes. It takes a dialer for these only if that also does the handshake.
func proxyOptions(cli command.Cli, name string) ([]client.Opt, error) {
	host, err := url.Parse(hostOf(cli, name))
	if err != nil || host.Scheme != "tcp" {
		return nil, nil //nolint:nilerr // Docker's packages report it
	}
	if via, _ := proxyFor(host.Host); via == nil {
		return nil, nil
	}
	meta, _ := cli.ContextStore().GetMetadata(name) // hostOf has read both
	plain, _ := docker.EndpointFromContext(meta)
	endpoint, err := docker.WithTLSData(cli.ContextStore(), name, plain)
	if err != nil || endpoint.TLSData == nil {
		return nil, err
	}
	config, files := &tls.Config{InsecureSkipVerify: endpoint.SkipTLSVerify}, endpoint.TLSData
	if files.CA != nil {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM(files.CA)
	}
	if files.Cert != nil && files.Key != nil {
		pair, err := tls.X509KeyPair(files.Cert, files.Key)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return DialTLS(ctx, host.Host, config) }
	transport := &http.Transport{DialContext: dial}
	return []client.Opt{client.WithHTTPClient(&http.Client{Transport: transport, CheckRedirect: client.CheckRedirect})}, nil
}
