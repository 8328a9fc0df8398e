// Package launch runs this node's HTTP proxy as a separate process and sends it the desired state. The proxy keeps running while
// meshd restarts, and is not started until a service needs it.
package launch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/measure"
)

const (
	// requestTimeout limits the wait for the proxy to apply a new state. Until then, the node acknowledges no service change.
	requestTimeout = 5 * time.Second
	// startTime limits the wait for a new proxy to start.
	startTime = 30 * time.Second
	// restartPause is the least time between the start of a proxy and its restart.
	restartPause = time.Second
)

// Config configures a Proxy.
type Config struct {
	// Program is the path of meshd-http.
	Program string
	// Dir is the directory for the proxy's socket. It survives a restart of meshd, but not a reboot.
	Dir string
	// Args are additional arguments for Program.
	Args []string
	// Version is the version of Program. A running proxy of another version is replaced, and the new one takes over its listeners.
	Version string
	// Ready is called when Set should be called again: a new proxy is waiting for its first state, or the proxy has exited.
	Ready  func()
	Logger *slog.Logger
}

// Proxy is the node's HTTP proxy.
type Proxy struct {
	cfg    Config
	client *http.Client

	mu        sync.Mutex
	starting  chan struct{} // closed when the start has ended; nil without one
	installed string        // the version of Program at its last start, if that differs from the configured one
	current   bool          // whether the proxy is running and has the configured version
	watched   int           // the last process that was current
	failure   string        // error of the last start, kept so that it is logged only once
}

// New returns a Proxy. It starts no process until a service needs one.
func New(cfg Config) *Proxy {
	p := &Proxy{cfg: cfg}
	p.client = newClient(p.socket())
	return p
}

func newClient(socket string) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}}
}

func (p *Proxy) socket() string { return filepath.Join(p.cfg.Dir, "http.sock") }

// Set sends the desired state to the proxy. When it returns, no new request goes to a task that is draining or gone. If no proxy
// is running, Set starts one in the background and returns nil, since no requests reach tasks in that case. Calls would stall
// meanwhile, so with callees it waits for the new proxy, unless the last start has failed.
func (p *Proxy) Set(s routing.State) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	body, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("state of the HTTP proxy: %w", err)
	}
	err = p.call(ctx, http.MethodPut, "/state", bytes.NewReader(body), nil)
	if s.Needed() && (absent(err) || err == nil && !p.isCurrent(ctx)) {
		wait := len(s.Callees) > 0 && p.ServesCalls()
		if ended := p.start(); wait {
			select {
			case <-ended:
				err = p.call(ctx, http.MethodPut, "/state", bytes.NewReader(body), nil)
			case <-ctx.Done():
				err = errors.New("the HTTP proxy is still starting")
			}
		}
	}
	if absent(err) {
		return nil
	}
	return err
}

// ServesCalls reports whether calls may be sent to the proxy. They may not if it cannot start, or if Program has another version.
func (p *Proxy) ServesCalls() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failure == "" && p.installed == ""
}

// Unserved returns the tasks in whose namespaces the proxy cannot listen.
func (p *Proxy) Unserved() (tasks []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	err = p.call(ctx, http.MethodGet, "/unserved", nil, &tasks)
	return tasks, err
}

// Runs reports whether there is a proxy. If it has the configured version, Ready is called when it exits.
func (p *Proxy) Runs() bool {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return p.isCurrent(ctx) || proc.Listener(p.socket()) != 0
}

// isCurrent reports whether the proxy has the version of Program. A positive result is cached until the process exits.
func (p *Proxy) isCurrent(ctx context.Context) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.current {
		s, err := p.Status(ctx, nil)
		if p.current = err == nil && s.Version == cmp.Or(p.installed, p.cfg.Version); p.current {
			p.failure = ""
			p.watch(s.PID)
		}
	}
	return p.current
}

// Status returns the proxy's status, or an error that matches os.ErrNotExist if there is no proxy. If of is not nil, the status
// includes only the route that matches that URL.
func (p *Proxy) Status(ctx context.Context, of *url.URL) (routing.Status, error) {
	var out routing.Status
	path := "/status"
	if of != nil {
		path += "?" + url.Values{"host": {of.Hostname()}, "path": {of.Path}}.Encode()
	}
	err := p.call(ctx, http.MethodGet, path, nil, &out)
	if absent(err) {
		err = os.ErrNotExist
	}
	return out, err
}

// Requests returns the requests of the last minute, or none if there is no proxy.
func (p *Proxy) Requests(ctx context.Context) (out []measure.Sample, err error) {
	if err = p.call(ctx, http.MethodGet, "/requests", nil, &out); absent(err) {
		return nil, nil
	}
	return out, err
}

// Metrics returns the proxy's metrics in Prometheus format, or an error that matches os.ErrNotExist if there is no proxy.
func (p *Proxy) Metrics(ctx context.Context) (text []byte, err error) {
	if err = p.call(ctx, http.MethodGet, "/metrics", nil, &text); absent(err) {
		err = os.ErrNotExist
	}
	return text, err
}

// Vitals returns the proxy's vitals, or an error that matches os.ErrNotExist if there is no proxy. all includes routes without requests.
func (p *Proxy) Vitals(ctx context.Context, all bool) (out routing.Vitals, err error) {
	if err = p.call(ctx, http.MethodGet, fmt.Sprintf("/vitals?all=%t", all), nil, &out); absent(err) {
		err = os.ErrNotExist
	}
	return out, err
}

// Command runs a command that changes certificates. It returns an error that matches os.ErrNotExist if there is no proxy.
func (p *Proxy) Command(ctx context.Context, name string, args routing.Arguments) (out []routing.Outcome, err error) {
	body, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	if err = p.call(ctx, http.MethodPost, "/certificates/"+name, bytes.NewReader(body), &out); absent(err) {
		err = os.ErrNotExist
	}
	return out, err
}

// absent reports whether an error means that no process listens.
func absent(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ECONNREFUSED)
}

func (p *Proxy) call(ctx context.Context, method, path string, body io.Reader, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://proxy"+path, body)
	if err != nil {
		return err
	}
	res, err := p.client.Do(req)
	if err != nil {
		return fmt.Errorf("ask the HTTP proxy: %w", err)
	}
	defer res.Body.Close()
	if res.StatusCode >= http.StatusBadRequest {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 4096))
		if res.StatusCode == http.StatusConflict { // a command has failed
			return errors.New(strings.TrimSpace(string(text)))
		}
		return fmt.Errorf("the HTTP proxy refuses: %s", strings.TrimSpace(string(text)))
	}
	switch out := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*out, err = io.ReadAll(res.Body)
		return err
	default:
		return json.NewDecoder(res.Body).Decode(out)
	}
}

// start starts a proxy in the background, unless one is starting. The channel is closed when that has succeeded or failed.
func (p *Proxy) start() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.starting != nil {
		return p.starting
	}
	p.starting = make(chan struct{})
	go func() {
		err := p.run()
		p.mu.Lock()
		close(p.starting)
		p.starting = nil
		known := err == nil || err.Error() == p.failure
		if p.failure = ""; err != nil {
			p.failure = err.Error()
		}
		p.mu.Unlock()
		if err == nil {
			p.cfg.Ready()
		} else if !known {
			p.cfg.Logger.Error("this node serves no host names, and balances connections instead of requests", "error", err)
		}
	}()
	return p.starting
}

// noteVersion notes the version of a proxy that has just started. Another start would not change it.
func (p *Proxy) noteVersion(version string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = false // the new process is not watched yet
	if p.installed = ""; version != p.cfg.Version {
		p.installed = version
		p.cfg.Logger.Warn("meshd-http has another version, this node balances connections instead of requests", "version", version)
	}
}

// run starts the process and waits until it serves the control socket, which a previous process may still be serving.
func (p *Proxy) run() error {
	log, err := os.OpenFile(filepath.Join(p.cfg.Dir, "http.log"), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := proc.Detached(p.cfg.Program, append([]string{"--socket", p.socket()}, p.cfg.Args...)...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the HTTP proxy: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // also reaps it later
	deadline := time.After(startTime)
	for {
		if s, err := p.Status(context.Background(), nil); err == nil && s.PID == cmd.Process.Pid {
			p.noteVersion(s.Version)
			return nil
		}
		select {
		case err := <-ended:
			text, _ := os.ReadFile(log.Name())
			return fmt.Errorf("the HTTP proxy exited during startup: %w: %s", err, lastLine(text))
		case <-deadline:
			_ = cmd.Process.Kill()
			return fmt.Errorf("the HTTP proxy was not ready within %v", startTime)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// watch waits in the background for a process to exit. The process need not be a child of this one.
func (p *Proxy) watch(pid int) {
	if p.watched == pid {
		return
	}
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return // already exited; the next periodic Set notices
	}
	p.watched = pid
	go p.replaceOnStop()
	go func() {
		defer unix.Close(process)
		earliest := time.Now().Add(restartPause)
		for {
			_, err := unix.Poll([]unix.PollFd{{Fd: int32(process), Events: unix.POLLIN}}, -1)
			if !errors.Is(err, unix.EINTR) {
				break
			}
		}
		p.mu.Lock()
		p.current = false
		p.mu.Unlock()
		<-time.After(time.Until(earliest))
		p.cfg.Ready()
	}()
}

// replaceOnStop starts the next proxy as soon as the running one gets SIGTERM. That one drains for as long as the response is read.
func (p *Proxy) replaceOnStop() {
	req, err := http.NewRequestWithContext(context.Background(), http.MethodGet, "http://proxy/stopping", nil)
	if err != nil {
		return
	}
	res, err := p.client.Do(req)
	if err != nil {
		return // watch notices an exit
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		p.start()
		_, _ = io.Copy(io.Discard, res.Body)
	}
}

func lastLine(text []byte) string {
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return lines[len(lines)-1]
}
