package dashboard

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/report"
)

const (
	// askTimeout limits the requests that the login page can do without.
	askTimeout = 3 * time.Second
	// registerRetry is the time between attempts to register the users.
	registerRetry = 30 * time.Second
)

// Dialer implements meshapi.Dialer.
func (c Config) Dialer() func(context.Context) (net.Conn, error) { return c.Dial }

// identity returns the path prefix and the headers that make a request the user's. The admins in the file need no prefix.
func (u User) identity() (prefix string, headers map[string]string) {
	switch {
	case u.own:
		return "", nil
	case u.token != "":
		return report.AsUserPath, map[string]string{"Authorization": "Bearer " + u.token}
	case u.Role != access.Admin:
		prefix = report.AsUserPath
	}
	text, _ := json.Marshal(u.credential()) // it has only strings
	return prefix, map[string]string{report.UserHeader: string(text)}
}

// asUser sends requests to the API as a user.
type asUser struct {
	api  http.RoundTripper
	user User
}

// RoundTrip implements http.RoundTripper.
func (a asUser) RoundTrip(r *http.Request) (*http.Response, error) {
	prefix, headers := a.user.identity()
	r = r.Clone(r.Context())
	r.URL.Path = prefix + r.URL.Path
	for name, value := range headers {
		r.Header.Set(name, value)
	}
	return a.api.RoundTrip(r)
}

// refusal returns why the manager does not accept a user. It returns nil if there is no answer, since each request is checked again.
func (s *Server) refusal(ctx context.Context, u User) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://meshd"+accessapi.Self.Path, nil) // the URL is constant
	res, err := asUser{s.api, u}.RoundTrip(r)
	if err == nil {
		defer res.Body.Close()
		if res.StatusCode == http.StatusUnauthorized {
			return fault.New(http.StatusForbidden, "%v", meshapi.Refusal(res))
		}
	}
	return nil
}

// keepRegistered tells the cluster who is in the file until ctx ends, so that "meshctl access" can list and remove them. It repeats that
// after each login, because the cluster may have been restored from a backup.
func (s *Server) keepRegistered(ctx context.Context) {
	var sent []User
	var failed time.Time
	for ok := s.Users != nil; ok; ok = tick.Sleep(ctx, sweepInterval) {
		all, err := s.Users.List()
		if err != nil || s.registered.Swap(true) && slices.Equal(all, sent) && (failed.IsZero() || time.Since(failed) < registerRetry) {
			continue
		}
		if sent, err = all, s.register(ctx, all); err != nil && failed.IsZero() && ctx.Err() == nil {
			s.Log.Warn(`"meshctl access ls" does not show the current users yet`, "error", err)
		}
		if failed = (time.Time{}); err != nil {
			failed = time.Now()
		}
	}
}

func (s *Server) register(ctx context.Context, all []User) error {
	host, _ := os.Hostname() // these two only tell dashboards apart
	file, _ := filepath.Abs(s.Users.path)
	req := accessapi.DashboardUsers{Dashboard: host + ":" + file}
	for _, u := range all {
		req.Users = append(req.Users, u.credential())
	}
	_, err := accessapi.SetDashboardUsers.Call(ctx, meshapi.New(s), req)
	return err
}
