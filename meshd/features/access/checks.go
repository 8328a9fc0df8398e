package access

import (
	"fmt"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkCredentials reports the lasting credentials that are in the last quarter of their life, but at most two weeks before its end.
func checkCredentials(q *check.Case) {
	q.Reads(store.KindCredential)
	for _, c := range q.Credentials() {
		if !c.Lasting() || !q.Passed(c.Expires.Add(-min(c.Expires.Sub(c.CreatedAt)/4, 14*24*time.Hour))) {
			continue
		}
		verb, role := "expires", strings.Join(append([]string{c.Role}, c.Stacks...), " --stack ")
		if q.Passed(c.Expires) {
			verb = "expired"
		}
		q.Warn(store.Subject{Kind: store.KindCredential, ID: c.ID, Name: c.Name}, "access", catalog.CredentialExpires,
			fmt.Sprintf("the credential of %s %s on %s", c.Name, verb, c.Expires.UTC().Format(check.ExpiryLayout)),
			fmt.Sprintf("make a new one with `meshctl access add %s --role %s --certs DIR`, and then remove this one with `meshctl access rm %s`", c.Name, role, c.ID))
	}
}
