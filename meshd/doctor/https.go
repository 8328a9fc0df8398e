package doctor

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/orchestrator/label"
)

const httpsCheck = "https"

// HTTPS checks the certificates of services' hosts. s and err are the result of asking the HTTP proxy for its status. It returns
// nil if there are no certificates.
func HTTPS(s web.Status, err error, now time.Time) []Finding {
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return []Finding{unseen(httpsCheck, err)}
	}
	routes := s.ByExpiry()
	if len(routes) == 0 {
		return nil
	}
	f := passed(httpsCheck, "all certificates are valid until %s or longer", routes[0].Validity.NotAfter.UTC().Format(time.DateOnly))
	var others []string
	seen := map[string]bool{}
	for _, r := range routes {
		if seen[r.Host] || r.ExpiryWarning(now) == "" {
			continue
		}
		if seen[r.Host] = true; f.Level == OK {
			f = expiring(r, now)
		} else {
			others = append(others, r.Host)
		}
	}
	if len(others) > 0 {
		f.Says += "; also expired or about to expire: " + some(others)
	}
	return []Finding{f}
}

// expiring reports a route whose certificate has expired or is about to.
func expiring(r web.Route, now time.Time) Finding {
	advice := "it was not renewed in time: meshctl http ls shows the error of the last attempt"
	if r.Certificate == web.CertificateOwn {
		advice = fmt.Sprintf("it comes from a secret: create a secret with a new certificate, and name it in the label %s", label.HTTPCertificate)
	}
	return problem(httpsCheck, advice, "%s", r.ExpiryWarning(now))
}
