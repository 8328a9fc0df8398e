package routing

import (
	"fmt"
	"slices"
	"time"
)

// Validity is the period in which a certificate is valid. It is zero if there is no certificate.
type Validity struct{ NotBefore, NotAfter time.Time }

// longestWarning is enough time to buy a certificate. An earlier warning would be ignored.
const longestWarning = 30 * 24 * time.Hour

// WarnAt returns the time from which the certificate is about to expire: the last quarter of its lifetime, and 30 days at most.
// Renewals begin with the last third at the latest, so by then they have failed for a while.
func (v Validity) WarnAt() time.Time {
	return v.NotAfter.Add(-min(v.NotAfter.Sub(v.NotBefore)/4, longestWarning))
}

// ExpiryWarning returns a warning if the route's certificate has expired or is about to, and "" otherwise.
func (r Route) ExpiryWarning(now time.Time) string {
	if r.Validity.NotAfter.IsZero() || now.Before(r.Validity.WarnAt()) {
		return ""
	}
	verb := "expires"
	if now.After(r.Validity.NotAfter) {
		verb = "expired"
	}
	return fmt.Sprintf("the certificate for %s %s on %s", r.Host, verb, r.Validity.NotAfter.UTC().Format("2006-01-02 at 15:04 UTC"))
}

// ByExpiry returns the routes that have a certificate, beginning with the one that expires first.
func (s Status) ByExpiry() []Route {
	routes := slices.DeleteFunc(slices.Clone(s.Routes), func(r Route) bool { return r.Validity.NotAfter.IsZero() })
	slices.SortStableFunc(routes, func(a, b Route) int { return a.Validity.NotAfter.Compare(b.Validity.NotAfter) })
	return routes
}
