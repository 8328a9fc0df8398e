package dashboard

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	desktop "github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
)

// options contains the flags of dashboard.
type options struct {
	Listen, External string
	Cert, Key        string
	Dir              string
	NoBrowser        bool
}

// UsersIn returns the users in a directory.
func UsersIn(dir string) *Users {
	return newUsers(filepath.Join(dir, "users"))
}

// run serves the dashboard until ctx ends.
func run(ctx context.Context, dockerCLI command.Cli, o options) error {
	c, err := dashboardConfig(ctx, dockerCLI)
	if err != nil {
		return err
	}
	if o.Listen == "" {
		if o.Cert != "" || o.External != "" {
			return errors.New("--tls-cert and --external-url are for teams: add --listen")
		}
		return serveSingleUser(ctx, dockerCLI, c, o.NoBrowser)
	}
	return serveMultiUser(ctx, dockerCLI, c, o)
}

// dashboardConfig returns what both kinds of dashboards need. It fails if the connected node has none.
func dashboardConfig(ctx context.Context, dockerCLI command.Cli) (Config, error) {
	api := dockerCLI.Client()
	info, err := api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return Config{}, err
	}
	if !info.Info.Swarm.ControlAvailable {
		return Config{}, fmt.Errorf("%s is not a manager of a swarm: connect to one with --host, such as ssh://root@manager", info.Info.Name)
	}
	page, err := meshapi.New(api).Open(ctx, http.MethodGet, pagePath, nil, nil)
	if err != nil {
		return Config{}, fmt.Errorf("meshd on %s serves no dashboard: %w", info.Info.Name, err)
	}
	page.Body.Close()
	self, err := accessapi.Self.Do(ctx, meshapi.New(api))
	if err != nil { // the page then offers everything, and the manager checks each request
		self.Role = string(access.Admin)
	}
	return Config{
		Dial: api.Dialer(), APIVersion: api.ClientVersion(),
		Owner:   User{Name: self.Name, Role: access.Role(self.Role), Stacks: strings.Join(self.Stacks, ","), own: true},
		Cluster: info.Info.Name,
		Log:     slog.New(slog.NewTextHandler(dockerCLI.Err(), nil)),
	}, nil
}

// serveSingleUser serves the user who started the command.
func serveSingleUser(ctx context.Context, dockerCLI command.Cli, c Config, noBrowser bool) error {
	me, _ := user.Current() // nil after an error
	c.Log, c.Owner.Name = slog.New(slog.DiscardHandler), cmp.Or(c.Owner.Name, cmp.Or(me, &user.User{}).Username, "you")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := New(c)
	link := "http://" + l.Addr().String() + "/" + server.loginLink()
	fmt.Fprintln(dockerCLI.Out(), link)
	fmt.Fprintln(dockerCLI.Err(), "The link works once. Ctrl+C stops the dashboard.")
	if !noBrowser && desktop.HasBrowser() {
		desktop.OpenBrowser(link, dockerCLI.Err())
	}
	return server.serve(ctx, l)
}

// serveMultiUser serves the users in the directory.
func serveMultiUser(ctx context.Context, dockerCLI command.Cli, c Config, o options) error {
	if c.Owner.Role != access.Admin {
		return errors.New("only an admin can serve a team: connect as one, or leave out --listen")
	}
	c.Users = UsersIn(o.Dir)
	if all, err := c.Users.List(); err != nil || len(all) == 0 && len(c.issuers(ctx)) == 0 {
		return cmp.Or(err, errors.New("nobody could log in: add a user with \"meshctl dashboard user add --role admin NAME\""))
	}
	var err error
	if c.External, err = externalURL(o.External); err != nil {
		return err
	}
	if c.TLS, err = o.encryption(dockerCLI); err != nil {
		return err
	}
	l, err := net.Listen("tcp", o.Listen)
	if err != nil {
		return err
	}
	scheme := "http"
	if c.TLS != nil {
		scheme = "https"
	}
	fmt.Fprintln(dockerCLI.Out(), cmp.Or(o.External, scheme+"://"+reachable(l.Addr())))
	return New(c).serve(ctx, l)
}

// externalURL parses the URL of a proxy. An empty text is none.
func externalURL(text string) (*url.URL, error) {
	if text == "" {
		return nil, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("--external-url %s: write the proxy's address as in https://dashboard.example.com; passwords need TLS", text)
	}
	return u, nil
}

// encryption returns the configuration for TLS, or nil if there is a proxy or the address is on this machine only.
func (o options) encryption(dockerCLI command.Cli) (*tls.Config, error) {
	if o.Cert != "" {
		return fileCertificate(o.Cert, o.Key)
	}
	if o.External != "" || isLoopback(o.Listen) {
		return nil, nil
	}
	encryption, fingerprint, err := OwnCertificate(filepath.Join(o.Dir, "certificate.pem"))
	if err == nil {
		fmt.Fprintln(dockerCLI.Err(), "Browsers warn of the certificate. Its SHA-256 fingerprint is", fingerprint)
	}
	return encryption, err
}

// reachable returns the address of a listener, with this machine's name if it listens on all addresses.
func reachable(a net.Addr) string {
	tcp, ok := a.(*net.TCPAddr)
	host, err := os.Hostname()
	if !ok || !tcp.IP.IsUnspecified() || err != nil {
		return a.String()
	}
	return net.JoinHostPort(host, fmt.Sprint(tcp.Port))
}
