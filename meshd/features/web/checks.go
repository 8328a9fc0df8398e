package web

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/plan/exposure"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

const httpsCheck = "https"

// HTTPS checks the certificates of services' hosts. s and err are the result of asking the HTTP proxy for its status. It returns
// nil if there are no certificates.
func HTTPS(s routing.Status, err error, now time.Time) []doctor.Finding {
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return []doctor.Finding{doctor.Skip(httpsCheck, err)}
	}
	routes := s.ByExpiry()
	if len(routes) == 0 {
		return nil
	}
	f := doctor.Pass(httpsCheck, "all certificates are valid until %s or longer", routes[0].Validity.NotAfter.UTC().Format(time.DateOnly))
	var others []string
	seen := map[string]bool{}
	for _, r := range routes {
		if seen[r.Host] || r.ExpiryWarning(now) == "" {
			continue
		}
		seen[r.Host] = true
		if f.Level == doctor.OK {
			f = expiring(r, now)
		} else {
			others = append(others, r.Host)
		}
	}
	if len(others) > 0 {
		f.Says += "; also expired or about to expire: " + doctor.Some(others)
	}
	return []doctor.Finding{f}
}

// expiring reports a route whose certificate has expired or is about to.
func expiring(r routing.Route, now time.Time) doctor.Finding {
	advice := "it was not renewed in time: meshctl http ls shows the error of the last attempt"
	if r.Certificate == routing.CertificateOwn {
		advice = fmt.Sprintf("it comes from a secret: create a secret with a new certificate, and name it in the label %s", label.HTTPCertificate)
	}
	return doctor.Fail(httpsCheck, advice, "%s", r.ExpiryWarning(now))
}

func sharesRoutes(s *store.Service) bool { return exposure.Weighted(s.Active().Labels) }

// checkMixedRoutes reports routes that are only partly protected.
func checkMixedRoutes(q *check.Case) {
	for _, m := range exposure.MixedRoutes(q.View) {
		q.Reads(store.KindService) // the names of authentication servers depend on which services exist
		slices.Sort(m.Services)
		f := q.Warn(check.OfService(q.ServiceByName(m.Services[0])), "routes", catalog.RouteMixed, m.String(),
			"give these services the same value of that label")
		if slices.ContainsFunc(m.Services, func(name string) bool { return q.ServiceByName(name).Hold != nil }) {
			f.For = check.Transient
		}
	}
}

// certificateCheck examines the certificates of this node's proxy. All nodes share them.
type certificateCheck struct{ proxy Machine }

func (c certificateCheck) examine(ctx context.Context, _ member.Control, listed report.Problems) []report.Finding {
	const timeout = 3 * time.Second
	if c.proxy == nil || listed.Has(httpsCheck, "") {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	status, err := c.proxy.Status(ctx, nil)
	return HTTPS(status, err, time.Now())
}
