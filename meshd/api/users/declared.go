package users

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
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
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
	if err = cmp.Or(admin.Require(access.Administer, "acting as another user"), err, checkDeclared(c), g.admit(c)); err != nil {
		return r, func() {}, err
	}
	u := access.User{Name: c.Name, Role: access.Role(c.Role), Stacks: c.Stacks, Credential: admin.Credential, Via: audit.PeerOf(r).Name}
	r, done = until(r, conn, u, func(ctx context.Context) {
		for ok := true; ok; {
			_, manager := g.node.Manager() // an admin's request may stop the manager, and must not be canceled halfway
			ok = (g.admit(c) == nil || !manager && !u.Restricted()) && tick.Sleep(ctx, checkEvery)
		}
	})
	return r, done, nil
}

func checkDeclared(c report.Credential) error {
	if c.Name == "" || len(c.Name) > maxHost || strings.ContainsFunc(c.Name, func(r rune) bool { return !unicode.IsGraphic(r) }) {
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

// register replaces the list of a dashboard's users. Removed ones stay removed, because a copy of its file may still have them.
func register(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var req report.DashboardUsers
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	if req.Dashboard == "" || slices.ContainsFunc(req.Users, func(u report.Credential) bool { return !plainName.MatchString(u.ID) || checkDeclared(u) != nil }) {
		return fault.Invalid("name the Dashboard, and give each of its Users a valid ID, Name, Role and Stacks")
	}
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		listed, deployed := map[string]bool{}, []string{}
		for _, u := range req.Users {
			if old := tx.Credential(u.ID); old == nil && !listed[u.ID] {
				tx.Create(&store.Credential{ID: u.ID, Name: u.Name, Role: u.Role, Stacks: u.Stacks, Dashboard: req.Dashboard})
			} else if !listed[u.ID] && old.Dashboard != "" {
				o := *old
				o.Role, o.Stacks, o.Dashboard = u.Role, u.Stacks, req.Dashboard
				tx.Update(&o)
			}
			listed[u.ID] = true
			if access.Role(u.Role) == access.Deployer {
				deployed = append(deployed, u.Stacks...)
			}
		}
		credential.Delegate(tx, slices.Compact(slices.Sorted(slices.Values(deployed))))
		for _, o := range tx.Credentials() {
			if o.Dashboard == req.Dashboard && !o.Removed && !listed[o.ID] {
				tx.Remove(o)
			}
		}
		return nil
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}
