package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/routing"
)

// host is the name that all proxies serve. Clients call it by address.
const host = "127.0.0.1"

// proxyCPU is the processor of the proxy that is measured, and loadCPU that of clients and server.
const proxyCPU, loadCPU = "1", "0"

// contender is one of the proxies that are compared.
type contender struct {
	name        string
	http, https string // addresses
	// call1 and call2 are the addresses for calls with HTTP/1 and HTTP/2, or empty. The backend gets the same protocol.
	call1, call2 string
	cmd          *exec.Cmd
}

// programs says where the proxies are, and which of them are compared with meshd's.
type programs struct {
	meshd, base, tools string
	rivals             *regexp.Regexp
}

// start starts all installed proxies. meshd's proxy comes first.
func start(ctx context.Context, dir string, p programs, backend string) ([]*contender, error) {
	_, port, err := net.SplitHostPort(backend)
	if err != nil {
		return nil, err
	}
	meshd, tools := p.meshd, p.tools
	cert := filepath.Join(dir, "cert.pem")
	var all []*contender
	next := 18000
	add := func(name, program, config string, env []string, args ...string) error {
		if name == "base" && program == "" || name != "meshd" && name != "base" && !p.rivals.MatchString(name) {
			return nil
		}
		if _, err := os.Stat(program); err != nil {
			fmt.Fprintf(os.Stderr, "%s is left out: %v\n", name, err)
			return nil
		}
		c := &contender{name: name, http: fmt.Sprintf("%s:%d", host, next), https: fmt.Sprintf("%s:%d", host, next+1)}
		if strings.Contains(config, "h2c") {
			c.call1, c.call2 = c.http, fmt.Sprintf("%s:%d", host, next+2)
		}
		fill := strings.NewReplacer("H2C", fmt.Sprint(next+2), "HTTPS", fmt.Sprint(next+1), "HTTP", fmt.Sprint(next), "BACKEND", backend, "CERT", cert, "DIR", dir)
		next += 3
		file := filepath.Join(dir, strings.ToLower(name)+".yml")
		if err := os.WriteFile(file, []byte(fill.Replace(config)), 0o600); err != nil {
			return err
		}
		for i := range args {
			args[i] = fill.Replace(strings.ReplaceAll(args[i], "FILE", file))
		}
		c.cmd = exec.CommandContext(ctx, "taskset", append([]string{"-c", proxyCPU, program}, args...)...)
		c.cmd.Env = append(append(os.Environ(), "GOMAXPROCS=1"), env...)
		var out bytes.Buffer
		c.cmd.Stdout, c.cmd.Stderr = &out, &out
		if err := c.cmd.Start(); err != nil {
			return err
		}
		all = append(all, c)
		if name == "meshd" || name == "base" {
			if err := c.serve(ctx, filepath.Join(dir, name+".sock"), cert, port); err != nil {
				return fmt.Errorf("%w\n%s", err, out.String())
			}
		}
		if err := c.await(ctx); err != nil {
			return fmt.Errorf("%s: %w\n%s", name, err, out.String())
		}
		return nil
	}
	libraries := []string{"LD_LIBRARY_PATH=" + filepath.Join(tools, "debian/usr/lib/x86_64-linux-gnu")}
	return all, errors.Join(
		add("meshd", meshd, "", nil, "--socket", "DIR/meshd.sock", "--storage", "DIR"),
		add("base", p.base, "", nil, "--socket", "DIR/base.sock", "--storage", "DIR"),
		add("Traefik", filepath.Join(tools, "conda/bin/traefik"), traefikConfig, nil, "--providers.file.filename=FILE", "--entrypoints.h2c.address=127.0.0.1:H2C",
			"--entrypoints.web.address=127.0.0.1:HTTP", "--entrypoints.secure.address=127.0.0.1:HTTPS", "--log.level=ERROR", "--global.checknewversion=false", "--global.sendanonymoususage=false"),
		add("Caddy", filepath.Join(tools, "caddy"), caddyConfig, []string{"XDG_DATA_HOME=" + dir, "XDG_CONFIG_HOME=" + dir}, "run", "--adapter", "caddyfile", "--config", "FILE"),
		add("nginx", filepath.Join(tools, "debian/usr/sbin/nginx"), nginxConfig, libraries, "-c", "FILE", "-e", "DIR/nginx.log"),
		add("HAProxy", filepath.Join(tools, "debian/usr/sbin/haproxy"), haproxyConfig, libraries, "-db", "-f", "FILE"),
	)
}

const traefikConfig = `
http:
  routers:
    plain: {entryPoints: [web], rule: "PathPrefix(` + "`/`" + `)", service: app}
    secure: {entryPoints: [secure], rule: "PathPrefix(` + "`/`" + `)", service: app, tls: {}}
    h2c: {entryPoints: [h2c], rule: "PathPrefix(` + "`/`" + `)", service: h2c}
  services:
    h2c: {loadBalancer: {servers: [{url: "h2c://BACKEND"}]}}
    app: {loadBalancer: {servers: [{url: "http://BACKEND"}]}}
tls:
  stores: {default: {defaultCertificate: {certFile: CERT, keyFile: CERT}}}
`

const caddyConfig = `
{
	admin off
	auto_https off
	default_bind 127.0.0.1
}
:HTTP {
	reverse_proxy BACKEND
}
:HTTPS {
	tls CERT CERT
	reverse_proxy BACKEND
}
`

const nginxConfig = `
daemon off;
master_process off;
pid DIR/nginx.pid;
worker_rlimit_nofile 65536;
events { worker_connections 30000; }
http {
	access_log off;
	keepalive_requests 100000000;
	client_body_temp_path DIR/nginx1; proxy_temp_path DIR/nginx2; fastcgi_temp_path DIR/nginx3; uwsgi_temp_path DIR/nginx4; scgi_temp_path DIR/nginx5;
	upstream app { server BACKEND; keepalive 200; keepalive_requests 100000000; }
	server {
		listen 127.0.0.1:HTTP backlog=4096;
		listen 127.0.0.1:HTTPS ssl http2 backlog=4096;
		ssl_certificate CERT; ssl_certificate_key CERT;
		location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; }
	}
}
`

const haproxyConfig = `
global
	maxconn 30000
	no strict-limits
	nbthread 1
defaults
	mode http
	timeout connect 5s
	timeout client 120s
	timeout server 60s
	option http-keep-alive
frontend all
	bind 127.0.0.1:HTTP
	bind 127.0.0.1:HTTPS ssl crt CERT alpn h2,http/1.1
	default_backend app
backend app
	http-reuse always
	server one BACKEND
listen h2c
	bind 127.0.0.1:H2C proto h2
	http-reuse always
	server one BACKEND proto h2
`

// serve tells meshd's proxy what to serve, as meshd does.
func (c *contender) serve(ctx context.Context, socket, cert, port string) error {
	pem, err := os.ReadFile(cert)
	if err != nil {
		return err
	}
	backend := netip.MustParseAddrPort("127.0.0.1:" + port)
	called := netip.AddrPortFrom(netip.MustParseAddr(vip), backend.Port())
	var callers []routing.Caller
	if c.name == "meshd" { // only one proxy can listen in a caller
		c.call1, c.call2 = called.String(), called.String()
		callers = []routing.Caller{
			{Task: "2", Service: "2", Name: "client", Namespace: fmt.Sprintf("/proc/%d/ns/net", os.Getpid()), Calls: []netip.AddrPort{called}},
		}
	}
	state, err := json.Marshal(routing.State{
		Callers: callers,
		Callees: []routing.Callee{{ID: "1", Name: "app", VIP: called.Addr(),
			Protocols: map[uint16]string{called.Port(): "http"}, Tasks: []routing.CalledTask{{
				Task: routing.Task{ID: "1", Name: "app.1", Weight: 1}, Addr: backend.Addr(),
			}}}},
		HTTP: []string{c.http}, HTTPS: []string{c.https}, Secrets: map[string][]byte{"cert": pem}, ACME: routing.ACME{Directory: routing.Off},
		Services: []routing.Service{
			{ID: "1", Name: "app", Labels: map[string]string{"mesh.http.host": host, "mesh.http.tls": "off", "mesh.http.secure.host": "localhost",
				"mesh.http.secure.tls": "on", "mesh.http.secure.certificate": "cert"}, Tasks: []routing.Task{{
				ID: "1", Name: "app.1", Weight: 1, Port: backend.Port(), Forwards: map[uint16]netip.AddrPort{backend.Port(): backend},
			}}},
		},
	})
	if err != nil {
		return err
	}
	c.https = strings.Replace(c.https, host, "localhost", 1)
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	return within(ctx, func() error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://proxy/state", bytes.NewReader(state))
		if err != nil {
			return err
		}
		res, err := client.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusNoContent {
			return errors.New(res.Status)
		}
		return nil
	})
}

// await waits until the proxy answers requests.
func (c *contender) await(ctx context.Context) error {
	return within(ctx, func() error {
		res, err := http.Get("http://" + c.http + "/")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return errors.New(res.Status)
		}
		return nil
	})
}

// within repeats f until it succeeds, for at most 20 seconds.
func within(ctx context.Context, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		err := f()
		if err == nil {
			return nil
		}
		if !tick.Sleep(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

func (c *contender) stop() {
	_ = c.cmd.Process.Kill()
	_ = c.cmd.Wait()
}

func (c *contender) stat() (procfs.ProcStat, error) {
	p, err := procfs.NewProc(c.cmd.Process.Pid)
	if err != nil {
		return procfs.ProcStat{}, err
	}
	return p.Stat()
}

// cpu returns the processor time that the proxy has used.
func (c *contender) cpu() (time.Duration, error) {
	s, err := c.stat()
	return time.Duration(s.CPUTime() * float64(time.Second)), err
}

// rss returns the resident memory in MB.
func (c *contender) rss() (float64, error) {
	s, err := c.stat()
	return float64(s.ResidentMemory()) / (1 << 20), err
}
