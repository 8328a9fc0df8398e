package main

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

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/pkg/browser"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/dashboard"
)

// dashboardOptions contains the flags of dashboard.
type dashboardOptions struct {
	listen, external string
	cert, key        string
	dir              string
	noBrowser        bool
}

// dashboardCommand returns the command that serves the dashboard, and those for its users.
func dashboardCommand(dockerCLI command.Cli) *cobra.Command {
	var o dashboardOptions
	cmd := &cobra.Command{
		Use: "dashboard [OPTIONS]", Short: "Open the cluster's dashboard in a browser", Args: cli.NoArgs,
		Long: "Open the cluster's dashboard in a browser, or print its URL if there is no browser. Only you can use it, until you stop the\n" +
			"command. Connect to a manager, for example with --host ssh://root@manager.\n\n" +
			"With --listen it is there for a team, with a login: add users with \"meshctl dashboard user add\" before. Without --tls-cert\n" +
			"it makes its own certificate and prints the fingerprint. On a loopback address it serves HTTP, for a proxy in front.",
		RunE: func(cmd *cobra.Command, _ []string) error { return runDashboard(cmd.Context(), dockerCLI, o) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.listen, "listen", "", "Serve a team at this address, such as :8443")
	flags.StringVar(&o.cert, "tls-cert", "", "File with the certificate of the team's dashboard")
	flags.StringVar(&o.key, "tls-key", "", "File with the certificate's key")
	flags.StringVar(&o.external, "external-url", "", "URL of a proxy in front that has TLS, such as https://dashboard.example.com")
	flags.BoolVar(&o.noBrowser, "no-browser", false, "Only print the URL")
	cmd.PersistentFlags().StringVar(&o.dir, "dir", dashboardDir(), "Directory with the users and the dashboard's own certificate")
	cmd.MarkFlagsRequiredTogether("tls-cert", "tls-key")
	cmd.AddCommand(dashboardUserCommand(dockerCLI, &o.dir))
	return cmd
}

// dashboardDir returns the default directory for users and certificate.
func dashboardDir() string {
	if own, err := os.UserConfigDir(); err == nil && os.Geteuid() != 0 {
		return filepath.Join(own, "meshd", "dashboard")
	}
	return "/etc/meshd/dashboard"
}

func (o dashboardOptions) users() *dashboard.Users { return dashboardUsers(o.dir) }

func dashboardUsers(dir string) *dashboard.Users {
	return dashboard.NewUsers(filepath.Join(dir, "users"))
}

func runDashboard(ctx context.Context, dockerCLI command.Cli, o dashboardOptions) error {
	c, err := dashboardConfig(ctx, dockerCLI)
	if err != nil {
		return err
	}
	if o.listen == "" {
		if o.cert != "" || o.external != "" {
			return errors.New("--tls-cert and --external-url are for teams: add --listen")
		}
		return serveSingleUser(ctx, dockerCLI, c, o.noBrowser)
	}
	return serveMultiUser(ctx, dockerCLI, c, o)
}

// dashboardConfig returns what both kinds of dashboards need. It fails if the connected node has none.
func dashboardConfig(ctx context.Context, dockerCLI command.Cli) (dashboard.Config, error) {
	api := dockerCLI.Client()
	info, err := api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return dashboard.Config{}, err
	}
	if !info.Info.Swarm.ControlAvailable {
		return dashboard.Config{}, fmt.Errorf("%s is not a manager of a swarm: connect to one with --host, such as ssh://root@manager", info.Info.Name)
	}
	if _, err := newMeshClient(api).do(ctx, http.MethodGet, dashboard.PagePath, nil); err != nil {
		return dashboard.Config{}, fmt.Errorf("meshd on %s serves no dashboard, it may be an older version: %w", info.Info.Name, err)
	}
	return dashboard.Config{
		Dial: api.Dialer(),
		FindTask: func(ctx context.Context, ref string) (client.APIClient, string, error) {
			task, err := runningTask(ctx, api, ref)
			if err != nil {
				return nil, "", err
			}
			engine, err := nodeClient(api, task.NodeID)
			return engine, task.Status.ContainerStatus.ContainerID, err
		},
		Cluster: info.Info.Name,
		Log:     slog.New(slog.NewTextHandler(dockerCLI.Err(), nil)),
	}, nil
}

// serveSingleUser serves the user who started the command.
func serveSingleUser(ctx context.Context, dockerCLI command.Cli, c dashboard.Config, noBrowser bool) error {
	c.Log, c.Owner = slog.New(slog.DiscardHandler), "you"
	if me, err := user.Current(); err == nil {
		c.Owner = me.Username
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := dashboard.New(c)
	link := "http://" + l.Addr().String() + "/" + server.Link()
	fmt.Fprintln(dockerCLI.Out(), link)
	fmt.Fprintln(dockerCLI.Err(), "The link works once. Ctrl+C ends the dashboard.")
	if !noBrowser && hasBrowser() {
		browser.Stdout, browser.Stderr = dockerCLI.Err(), dockerCLI.Err()
		go browser.OpenURL(link) //nolint:errcheck // the user has the link; some browsers run until they are closed
	}
	return server.Serve(ctx, l)
}

// hasBrowser reports whether a browser could open a window. Browsers refuse to work as root.
func hasBrowser() bool {
	return os.Geteuid() != 0 && cmp.Or(os.Getenv("WAYLAND_DISPLAY"), os.Getenv("DISPLAY")) != ""
}

// serveMultiUser serves the users in the directory.
func serveMultiUser(ctx context.Context, dockerCLI command.Cli, c dashboard.Config, o dashboardOptions) error {
	c.Users = o.users()
	if all, err := c.Users.List(); err != nil || len(all) == 0 {
		return cmp.Or(err, errors.New("nobody could log in: add a user with \"meshctl dashboard user add --role admin NAME\""))
	}
	var err error
	if c.External, err = externalURL(o.external); err != nil {
		return err
	}
	if c.TLS, err = o.encryption(dockerCLI); err != nil {
		return err
	}
	l, err := net.Listen("tcp", o.listen)
	if err != nil {
		return err
	}
	scheme := "http"
	if c.TLS != nil {
		scheme = "https"
	}
	fmt.Fprintln(dockerCLI.Out(), cmp.Or(o.external, scheme+"://"+reachable(l.Addr())))
	return dashboard.New(c).Serve(ctx, l)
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
func (o dashboardOptions) encryption(dockerCLI command.Cli) (*tls.Config, error) {
	if o.cert != "" {
		return dashboard.FileCertificate(o.cert, o.key)
	}
	if o.external != "" || dashboard.IsLoopback(o.listen) {
		return nil, nil
	}
	encryption, fingerprint, err := dashboard.OwnCertificate(filepath.Join(o.dir, "certificate.pem"))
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
