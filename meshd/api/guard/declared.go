package guard

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// CutPrefix returns a request without report.AsUserPath. If it names no user, it keeps that path, which has no route.
func CutPrefix(w http.ResponseWriter, r *http.Request, hasProof bool) *http.Request {
	if rest, found := strings.CutPrefix(r.URL.Path, report.AsUserPath+"/"); found && (hasProof || r.Header.Get(report.UserHeader) != "") {
		w.Header().Set(report.UserHeader, "checked")
		r = r.WithContext(r.Context())
		r.URL = &url.URL{Path: "/" + rest, RawQuery: r.URL.RawQuery}
	}
	return r
}

// Declared returns an admin's request as that of the user in report.UserHeader, if there is one. The admin vouches for the user, so this
// needs no leader. The caller calls done after the request, and must not serve it after an error.
func (g *Guard) Declared(r *http.Request, conn net.Conn) (_ *http.Request, done func(), err error) {
	header := r.Header[report.UserHeader]
	if header == nil {
		return r, func() {}, nil
	}
	r.Header.Del(report.UserHeader)
	var c report.Credential
	admin := access.UserOf(r.Context())
	if len(header) != 1 || json.Unmarshal([]byte(header[0]), &c) != nil {
		err = fault.Invalid("the header %s takes one JSON object with Name, Role and Stacks", report.UserHeader)
	}
	err = cmp.Or(admin.Require(access.Administer, "acting as another user"), err, CheckDeclared(c), g.admit(c))
	if err != nil {
		return r, func() {}, err
	}
	u := access.User{Name: c.Name, Role: access.Role(c.Role), Stacks: c.Stacks, Credential: admin.Credential, Via: audit.PeerOf(r).Name}
	r, done = until(r, conn, u, func(ctx context.Context) {
		for ok := true; ok; {
			_, manager := g.node.Manager() // an admin's request may stop the manager, and must not be canceled halfway
			ok = (g.admit(c) == nil || !manager && !u.Restricted()) && tick.Sleep(ctx, CheckEvery)
		}
	})
	return r, done, nil
}

// maxName limits the name of a declared user, in bytes.
const maxName = 253

// CheckDeclared returns an error if a user that an admin acts for is not valid.
func CheckDeclared(c report.Credential) error {
	if c.Name == "" || len(c.Name) > maxName || strings.ContainsFunc(c.Name, func(r rune) bool { return !unicode.IsGraphic(r) }) {
		return fault.Invalid("invalid name of a user: %.64q", c.Name)
	}
	return credential.CheckRole(c.Role, c.Stacks)
}

// admit returns an error if a declared user was removed.
func (g *Guard) admit(c report.Credential) (err error) {
	m, ok := g.node.Manager()
	if !ok {
		return fault.New(http.StatusServiceUnavailable, "this node cannot check users, because it is not a working manager")
	}
	m.Store().View(func(v *store.View) {
		if o := v.Credential(c.ID); o != nil && o.Removed {
			err = fault.New(http.StatusUnauthorized, `%s was removed from the cluster. An admin adds the user again with "meshctl dashboard user add"`, c.Name)
		}
		for _, stack := range c.Stacks { // until then, its tasks with mesh.api may see more than the deployer
			if err == nil && access.Role(c.Role) == access.Deployer && !slices.Contains(v.Cluster().Delegated, stack) {
				err = fault.New(http.StatusServiceUnavailable, "the dashboard has yet to register %s as a deployer of %s: try again in a moment", c.Name, stack)
			}
		}
	})
	return err
}
