package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
)

const (
	tokenVariable = "MESHD_ID_TOKEN"
	// defaultCallbackPort is fixed, because many issuers compare the whole redirect URL.
	defaultCallbackPort = 8250
)

func redirectURL(port int) string { return fmt.Sprintf("http://127.0.0.1:%d/callback", port) }

func inJob() bool { return os.Getenv("GITHUB_ACTIONS")+os.Getenv("GITLAB_CI") != "" }

// exchange proves who the user is, and gets a certificate for that.
func (l *login) exchange(ctx context.Context, csr string) (out accessapi.LoggedIn, err error) {
	cluster, err := accessapi.ListIssuers.Do(ctx, meshapi.New(l))
	if err != nil {
		return out, err
	}
	terminal.MakePrintable(&cluster)
	var s accessapi.StartedLogin
	switch github := os.Getenv("ACTIONS_ID_TOKEN_REQUEST_URL"); {
	case l.stdin:
		s.Login.IDToken = "-"
		err = load(l, &s.Login.IDToken)
	case os.Getenv(tokenVariable) != "":
		s.Login.IDToken = os.Getenv(tokenVariable)
	case github != "":
		s.Login.IDToken, err = askGitHub(ctx, github, cmp.Or(l.audience, cluster.Cluster))
	case inJob():
		err = fmt.Errorf(`this job has no ID token: on GitHub add "permissions: {id-token: write}", on Forgejo "enable-openid-connect: true", `+
			`on GitLab "id_tokens: {%s: {aud: %s}}"`, tokenVariable, cluster.Cluster)
	case len(cluster.Issuers) == 0:
		err = errors.New(`the cluster has no single sign-on for people; an admin adds it with "meshctl access trust oidc"`)
	case len(cluster.Issuers) > 1 && l.issuer == "":
		err = fmt.Errorf("choose an --issuer: %s", strings.Join(cluster.Issuers, ", "))
	case l.device || !l.noBrowser && !terminal.HasBrowser():
		s, err = accessapi.BeginLogin.Call(ctx, meshapi.New(l), accessapi.StartLogin{Issuer: cmp.Or(l.issuer, cluster.Issuers[0])})
		if err != nil {
			return out, fmt.Errorf("cannot log in on another device: %w; --no-browser prints a link for this machine instead", err)
		}
		fmt.Fprintf(l.Err(), "Open %s and confirm the code %s\n", terminal.Printable(s.URL), terminal.Printable(s.UserCode))
	default:
		s, err = l.browse(ctx, cmp.Or(l.issuer, cluster.Issuers[0]))
	}
	s.Login.CSR, s.Login.Trust = csr, l.trust
	for err == nil && tick.Sleep(ctx, s.Interval) {
		out, err = accessapi.FinishLogin.Call(ctx, meshapi.New(l), s.Login)
		if out.Pending == "" {
			return out, err
		} else if out.Pending == "slow_down" {
			s.Interval += 5 * time.Second // RFC 8628, section 3.5
		}
	}
	return out, cmp.Or(err, context.Cause(ctx))
}

func askGitHub(ctx context.Context, address, audience string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return "", err
	}
	r.URL.RawQuery += "&audience=" + url.QueryEscape(audience)
	r.Header.Set("Authorization", "Bearer "+os.Getenv("ACTIONS_ID_TOKEN_REQUEST_TOKEN"))
	res, err := (&http.Client{Timeout: time.Minute}).Do(r)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	var token struct{ Value string }
	if json.NewDecoder(io.LimitReader(res.Body, input.MaxFile)).Decode(&token) != nil || token.Value == "" {
		return "", fmt.Errorf("got no ID token from GitHub: status %d", res.StatusCode)
	}
	return token.Value, nil
}

// browse waits until a browser on this machine comes back from the issuer with a code.
func (l *login) browse(ctx context.Context, issuer string) (s accessapi.StartedLogin, _ error) {
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", l.port))
	if err != nil {
		return s, fmt.Errorf("%w; use --device or --callback-port", err)
	}
	defer listener.Close()
	req := accessapi.StartLogin{Issuer: issuer, RedirectURL: redirectURL(listener.Addr().(*net.TCPAddr).Port)}
	s, err = accessapi.BeginLogin.Call(ctx, meshapi.New(l), req)
	if err != nil {
		return s, err
	}
	back, state := make(chan url.Values), s.State
	server := &http.Server{ReadTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("state") != state {
			http.Error(w, "This page belongs to another login.", http.StatusBadRequest)
			return
		}
		const text = "Close this page, and return to the terminal."
		w.Header().Set("Content-Length", fmt.Sprint(len(text)))
		fmt.Fprint(w, text)
		w.(http.Flusher).Flush()
		select {
		case back <- r.Form:
		case <-ctx.Done():
		}
	})}
	go server.Serve(listener) //nolint:errcheck // it ends with Close
	defer server.Close()
	fmt.Fprintln(l.Err(), "Open", terminal.Printable(s.URL))
	if !l.noBrowser && (strings.HasPrefix(s.URL, "https://") || strings.HasPrefix(s.URL, "http://")) {
		terminal.OpenBrowser(s.URL, l.Err())
	}
	select {
	case answer := <-back:
		if s.Login.Code = answer.Get("code"); s.Login.Code == "" {
			reason := strings.TrimSuffix(answer.Get("error")+": "+answer.Get("error_description"), ": ")
			err = fmt.Errorf("the issuer has refused the login: %q", reason)
		}
		return s, err
	case <-ctx.Done():
		return s, context.Cause(ctx)
	}
}
