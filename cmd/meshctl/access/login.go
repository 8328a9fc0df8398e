package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/flags"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/report"
)

// login holds the options and the state of "access login".
type login struct {
	command.Cli
	host, dir, ca, fingerprint string
	audience, issuer, trust    string
	stdin, device, noBrowser   bool
	port                       uint16
	roots                      *x509.CertPool
}

// loginCommand returns "access login".
func loginCommand(dockerCLI command.Cli) *cobra.Command {
	l := &login{Cli: dockerCLI, roots: x509.NewCertPool()}
	cmd := &cobra.Command{
		Use: "login [OPTIONS] HOST[:PORT]", Short: "Get a short-lived credential with single sign-on", Args: cli.ExactArgs(1),
		Long: `Get a short-lived credential with single sign-on. The output sets the variables for docker and meshctl:

  eval "$(meshctl access login HOST --fingerprint sha256:...)"

People log in with a browser. A job of GitHub uses its own token, and its later steps get the variables, too.
Other jobs put their token into ` + tokenVariable + `.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeoutCause(cmd.Context(), 10*time.Minute, errors.New("the login was not completed within 10 minutes"))
			defer cancel()
			err := l.run(ctx, args[0])
			if err != nil && !l.Out().IsTerminal() {
				fmt.Fprintln(l.Out(), "false") // or eval would succeed, and the script would go on with another daemon
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&l.fingerprint, "fingerprint", "", `Verify the cluster with the fingerprint from "meshctl access trust"`)
	f.StringVar(&l.ca, "ca", "", "Verify the cluster with the `file` from \"meshctl access ca\" (default: that of the last login)")
	f.StringVar(&l.dir, "certs", "", "The `directory` for the files (default: below ~/.docker/meshd, or a temporary one in a job)")
	f.StringVar(&l.issuer, "issuer", "", "The `URL` of the issuer, if the cluster has several")
	f.StringVar(&l.trust, "trust", "", "The `name` of the trust, if several accept you (default: the highest role)")
	f.StringVar(&l.audience, "audience", "", "The cluster's `ID`, for GitHub's token (default: ask the cluster)")
	f.BoolVar(&l.stdin, "token-stdin", false, "Read an ID token from standard input")
	f.BoolVar(&l.device, "device", false, "Log in on another device (default if this machine has no browser)")
	f.BoolVar(&l.noBrowser, "no-browser", false, "Only print the link for a browser on this machine")
	f.Uint16Var(&l.port, "callback-port", defaultCallbackPort, "The local `port` to which the browser returns")
	return cmd
}

func (l *login) run(ctx context.Context, host string) error {
	u, err := url.Parse("tcp://" + strings.TrimPrefix(strings.TrimPrefix(host, "tcp://"), "https://"))
	if err != nil || u.Hostname() == "" || u.User != nil || len(u.Path) > 1 {
		return fmt.Errorf("%q is not the address of a manager, such as manager.example.com:2376", host)
	}
	l.host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "2376"))
	if err := l.chooseDirectory(); err != nil {
		return err
	}
	if err := l.findCA(ctx); err != nil {
		return err
	}
	var in accessapi.LoggedIn
	_, err = obtain(l.dir, true, func(csr string) (_ report.Issued, err error) {
		in, err = l.exchange(ctx, csr)
		return report.Issued{Certificate: in.Certificate, API: report.API{CA: in.CA}}, err
	})
	if errors.As(err, new(x509.HostnameError)) {
		return fmt.Errorf(`%w; an admin adds a name with "meshctl swarm update --api-name"`, err)
	} else if err != nil {
		return err
	}
	terminal.MakePrintable(&in)
	r := rowOf(report.Credential{Stacks: in.Stacks, Expires: in.Expires})
	fmt.Fprintf(l.Err(), "Logged in as %s, %s of %s, until %s.\n", in.Name, in.Role, r.Stacks, r.Expires)
	if len(in.Others) > 0 {
		fmt.Fprintln(l.Err(), "For other rights, use --trust with one of:", strings.Join(in.Others, ", "))
	}
	return l.export()
}

func (l *login) chooseDirectory() (err error) {
	dir := filepath.Join(config.Dir(), "meshd", strings.ReplaceAll(l.host, ":", "_"))
	if inJob() { // jobs may share a home
		dir = filepath.Join(cmp.Or(os.Getenv("RUNNER_TEMP"), os.TempDir()), "meshd-"+rand.Text())
	}
	if l.dir != "" {
		dir = l.dir
		key := filepath.Join(dir, flags.DefaultKeyFile)
		old, err := tls.LoadX509KeyPair(filepath.Join(dir, flags.DefaultCertFile), key)
		if _, missing := os.Stat(key); missing == nil &&
			(err != nil || old.Leaf.Issuer.CommonName != accessapi.UsersCA || time.Until(old.Leaf.NotAfter) > 25*time.Hour) {
			return fmt.Errorf("%s is not from a login, and would be lost; choose another directory", key)
		}
	}
	l.dir, err = filepath.Abs(dir)
	return err
}

func fingerprint(der []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(der)) }

// findCA fills roots. For a fingerprint, it takes the certificate from a handshake after which it sends nothing.
func (l *login) findCA(ctx context.Context) error {
	if l.fingerprint == "" {
		ca := cmp.Or(l.ca, filepath.Join(l.dir, flags.DefaultCaFile))
		if err := load(l, &ca); err != nil && l.ca != "" {
			return err
		} else if !l.roots.AppendCertsFromPEM([]byte(ca)) {
			return errors.New(`cannot verify the cluster: ask an admin for the --fingerprint that "meshctl access trust" prints, or for the --ca from "meshctl access ca"`)
		}
		return nil
	} else if l.ca != "" {
		return errors.New("use either --ca or --fingerprint")
	}
	conn, err := connect.DialTLS(ctx, l.host, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, c := range conn.(*tls.Conn).ConnectionState().PeerCertificates {
		if strings.EqualFold(fingerprint(c.Raw), "sha256:"+strings.TrimPrefix(l.fingerprint, "sha256:")) {
			l.roots.AddCert(c)
			return nil
		}
	}
	return fmt.Errorf("%s is not the cluster with this fingerprint", l.host)
}

// Dialer implements meshapi.Dialer.
func (l *login) Dialer() func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		return connect.DialTLS(ctx, l.host, &tls.Config{RootCAs: l.roots})
	}
}

func (l *login) export() error {
	_, err := fmt.Fprintf(l.Out(), "export DOCKER_HOST=%s DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=%s\n", quote("tcp://"+l.host), quote(l.dir))
	if err != nil || os.Getenv("GITHUB_ENV") == "" {
		return err
	}
	f, err := os.OpenFile(os.Getenv("GITHUB_ENV"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "DOCKER_HOST=tcp://%s\nDOCKER_TLS_VERIFY=1\nDOCKER_CERT_PATH<<%s\n%s\n%[2]s\n", l.host, rand.Text(), l.dir)
	return cmp.Or(err, f.Close())
}
