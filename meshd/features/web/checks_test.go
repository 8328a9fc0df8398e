package web

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
)

func TestHTTPS(t *testing.T) {
	now := time.Date(2030, 5, 10, 0, 0, 0, 0, time.UTC)
	route := func(host string, c routing.Certificate, life, left int) routing.Route {
		return routing.Route{
			Host: host, Certificate: c, Validity: routing.Validity{NotBefore: now.AddDate(0, 0, left-life), NotAfter: now.AddDate(0, 0, left)},
		}
	}
	short, late := route("short", routing.CertificateReady, 6, 3), route("late", routing.CertificateReady, 90, 10)
	expired := route("old", routing.CertificateOwn, 365, -1)
	for _, c := range []struct {
		routes []routing.Route
		err    error
		want   string
	}{
		{nil, os.ErrNotExist, `^\[\]$`},
		{nil, context.DeadlineExceeded, "unseen"},
		{[]routing.Route{{Host: "plain"}}, nil, `^\[\]$`},
		{[]routing.Route{{Host: "plain"}, short}, nil, "ok .* until 2030-05-13"},
		{[]routing.Route{short, late, late}, nil, "problem .* late expires on 2030-05-20[^;]* not renewed"},
		{[]routing.Route{late, expired}, nil, "problem .* old expired on 2030-05-09.*: late it comes from a secret"},
	} {
		if got := fmt.Sprint(HTTPS(routing.Status{Routes: c.routes}, c.err, now)); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s, want %s", got, c.want)
		}
	}
}
