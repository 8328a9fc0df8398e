package access

import (
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/access/sso"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// These limit the requests from one address. The jobs of a pipeline may share it.
	loginsPerSecond, loginsBurst = 2, 100
	maxLoginBody                 = 64 << 10 // in bytes
	// These limit the logins that have not expired.
	loginsPerTrust, loginsPerSubject = 2000, 300
	// clockSkew is how long a login is remembered after its end, for managers whose clocks are behind.
	clockSkew = 5 * time.Minute
)

// logins exchanges ID tokens for credentials.
type logins struct {
	node     member.Node
	attempts *rpc.RateLimiter
	issuers  sso.Issuers
	storing  sync.Mutex // the transactions would conflict
}

// limited calls h on a manager. It applies the limits for strangers first, so that they cannot flood the leader.
func (l *logins) limited(h member.ManagerHandler) member.ManagerHandler {
	return func(w http.ResponseWriter, r *http.Request, _ member.Control) error {
		if access.UserOf(r.Context()).Restricted() && !l.attempts.Allow(rpc.SourceOf(wire.ConnOf(r))) {
			return fault.New(http.StatusTooManyRequests, "too many attempts to log in; try again in a moment")
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxLoginBody)
		return member.OnManager(l.node, h)(w, r)
	}
}

func listIssuers(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	out := accessapi.Issuers{Issuers: []string{}}
	c.Store().Whole().View(func(v *store.View) { out.Cluster = v.Cluster().ID })
	for _, t := range trustsOf(c) {
		if accessapi.ForPeople(t.Type) && !slices.Contains(out.Issuers, t.Issuer) {
			out.Issuers = append(out.Issuers, t.Issuer)
		}
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}

func (l *logins) start(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var req accessapi.StartLogin
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	out, err := l.issuers.Start(r.Context(), trustsOf(c), req)
	if err == nil {
		wire.Reply(w, http.StatusOK, out)
	}
	return err
}

func (l *logins) finish(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var req accessapi.Login
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	var out accessapi.LoggedIn
	token, err := l.issuers.Verify(r.Context(), trustsOf(c), req)
	if pending, ok := errors.AsType[sso.Pending](err); ok {
		out.Pending, err = string(pending), nil
	} else if err == nil {
		l.storing.Lock()
		defer l.storing.Unlock()
		err = store.Transact(r.Context(), c.Store().Whole(), c, func(tx *store.Tx) (err error) { out, err = admit(tx, token, req); return err })
	}
	if err == nil {
		w.Header().Set(audit.Object, out.Name)
		wire.Reply(w, http.StatusOK, out)
	}
	return err
}

// admit issues the credential for a token.
func admit(tx *store.Tx, token *sso.Token, req accessapi.Login) (accessapi.LoggedIn, error) {
	matches, err := token.Match(tx.Trusts(), tx.Cluster().ID)
	if err != nil {
		return accessapi.LoggedIn{}, err
	}
	var trust *store.Trust
	var others []string
	for _, t := range matches {
		if trust == nil && (req.Trust == "" || req.Trust == t.Name) {
			trust = t
		} else {
			others = append(others, t.Name)
		}
	}
	if trust == nil {
		return accessapi.LoggedIn{}, fault.Invalid("--trust must be one of those that accept you: %q", others)
	}
	if err := spend(tx, token, trust); err != nil {
		return accessapi.LoggedIn{}, err
	}
	for _, t := range tx.Trusts() { // a rarely used trust in the same repository gets the IDs, too
		next := *t
		if t == trust {
			next.Logins++
		}
		if next.Claims = token.Pin(t); t == trust || len(next.Claims) > len(t.Claims) {
			tx.Update(&next)
		}
	}
	c, err := credential.Issue(tx, store.Credential{
		Name: token.User(trust), Role: trust.Role, Stacks: trust.Stacks, Expires: time.Now().Add(trust.Lifetime), Parent: trust.ID,
	}, req.CSR)
	return accessapi.LoggedIn{
		Name: c.Name, Role: c.Role, Stacks: c.Stacks, Expires: c.Expires, Others: others, Token: c.Token, Certificate: c.Certificate, CA: c.CA,
	}, err
}

// spend records the use of a token. If two managers do that at once, the store rejects one.
func spend(tx *store.Tx, token *sso.Token, trust *store.Trust) error {
	var ofTrust, ofSubject int
	for _, l := range tx.Logins() {
		if l.ID == token.ID {
			return fault.New(http.StatusUnauthorized, "this ID token was already used; each login needs a new one")
		}
		if l.TrustID == trust.ID {
			if ofTrust++; l.User == token.Subject {
				ofSubject++
			}
		}
	}
	if ofTrust >= loginsPerTrust || ofSubject >= loginsPerSubject {
		return fault.New(http.StatusTooManyRequests, "the trust %s has too many logins; wait until some have expired", trust.Name)
	}
	end := time.Now().Add(max(time.Until(token.Expires), trust.Lifetime)).Add(clockSkew)
	tx.Create(&store.Login{ID: token.ID, TrustID: trust.ID, User: token.Subject, Expires: end.UTC()})
	return nil
}
