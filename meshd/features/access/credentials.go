package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/guard"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/devices"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

func (h handlers) self(r member.Request, _ endpoint.None) (report.Credential, error) {
	u := access.UserOf(r.Context())
	out := report.Credential{ID: u.Credential, Name: audit.PeerOf(r.Request).Name, Role: string(u.Role), Stacks: u.Stacks}
	if c, ok := h.Node.Manager(); ok {
		c.Store().View(func(v *store.View) { out.Expires = cmp.Or(v.Credential(u.Credential), &store.Credential{}).Expires })
	}
	return out, nil
}

func list(r member.Request) ([]report.Credential, error) {
	var all []report.Credential
	r.Control.Store().View(func(v *store.View) {
		for _, t := range v.Trusts() {
			all = append(all, describeTrust(t))
		}
		for _, o := range v.Credentials() {
			if !obsolete(v, o, time.Now().After) && !o.Removed {
				all = append(all, credential.Describe(o))
			}
		}
	})
	slices.SortFunc(all, func(a, b report.Credential) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.Expires.Compare(b.Expires))
	})
	return all, nil
}

// plainName matches names that are safe in the commands that meshd suggests.
var plainName = regexp.MustCompile(`^[a-zA-Z0-9][\w.@+-]*$`)

func add(r member.Request, req accessapi.AddCredential) (out report.Issued, _ error) {
	want := store.Credential{Name: req.Name, Role: req.Role, Stacks: req.Stacks, Expires: time.Now().Add(req.Life)}
	if req.CSR == "" {
		want.Parent = access.UserOf(r.Context()).Credential
	} else if !plainName.MatchString(req.Name) {
		return out, fault.Invalid("invalid name %q: use letters and digits, and after the first also . _ @ + -", req.Name)
	}
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) (err error) {
		if out, err = credential.Issue(tx, want, req.CSR); err == nil {
			out.Warnings = warnings(tx.View, out.Credential)
		}
		return err
	})
	if err == nil {
		r.Writer.Header().Set(audit.Object, req.Name)
	}
	return out, err
}

func warnings(v *store.View, c report.Credential) (all []string) {
	if n := len(named(v, c.Name)); n > 0 {
		all = append(all, fmt.Sprintf(`%s keeps %s; see "meshctl access ls", and remove one with "meshctl access rm ID"`, c.Name, phrase.Count(n, "other credential")))
	}
	services := v.Services()
	for _, stack := range c.Stacks {
		if !slices.ContainsFunc(services, func(s *store.Service) bool { return s.Stack() == stack }) {
			all = append(all, "there is no stack "+stack+" yet")
		}
		for _, s := range v.ServicesOf(stack) {
			if access.Role(c.Role) == access.Deployer && placement.Viewer(s.Spec.TaskTemplate.ContainerSpec) && !slices.Contains(v.Cluster().Delegated, stack) {
				all = append(all, "service "+s.Spec.Name+" will see only its own stack through the API; if it needs all, deploy it in a stack without deployers")
			}
		}
	}
	return all
}

// named returns the credentials with a name or an ID.
func named(v *store.View, ref string) []*store.Credential {
	return slices.DeleteFunc(v.Credentials(), func(c *store.Credential) bool { return c.Removed || c.Name != ref && c.ID != ref })
}

func (h handlers) remove(r member.Request, _ endpoint.None) (out accessapi.RemovedCredentials, _ error) {
	ref := r.URL.Query().Get("name")
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		out.IDs = nil
		for _, o := range named(tx.View, ref) {
			if barred := *o; o.Dashboard != "" {
				barred.Removed = true
				tx.Update(&barred)
			} else {
				tx.Remove(o)
			}
			out.IDs, out.Login = append(out.IDs, o.ID), out.Login || o.Token || o.Parent != ""
		}
		for _, t := range tx.Trusts() {
			if t.Name == ref || t.ID == ref {
				tx.Remove(t)
				out.IDs = append(out.IDs, t.ID)
			}
		}
		out.Passed, out.Devices = devices.Release(tx, ref, out.IDs)
		if out.IDs == nil && out.Devices == nil {
			return fault.NotFound("credential", ref)
		}
		return nil
	})
	if err == nil {
		out.Silent, err = awaitRevocation(r.Context(), h.Node, r.Control)
	}
	return out, err
}

// awaitRevocation waits until no manager serves the users who have lost access before the call. It returns the names of the managers that
// did not confirm that, and whose leases it has waited for instead. The request of ctx continues even if its own user is among those.
func awaitRevocation(ctx context.Context, n member.Node, c member.Control) (silent []string, _ error) {
	guard.Release(ctx)
	end := time.Now().Add(guard.StreamLease)
	if _, failed := askManagers(ctx, c, NodePath, n.Status().NodeID); len(failed) > 0 {
		silent = slices.Sorted(maps.Keys(failed))
		tick.Sleep(ctx, time.Until(end))
	}
	if !tick.Sleep(ctx, guard.CheckEvery) {
		return nil, fault.New(http.StatusServiceUnavailable,
			"the removal is stored, but may take %v to be in force on all managers", guard.StreamLease)
	}
	return silent, nil
}

// obsolete reports whether a credential can be forgotten. A lasting one stays for a day, so that the list of problems tells of its end.
func obsolete(v *store.View, c *store.Credential, passed func(time.Time) bool) bool {
	switch {
	case c.Dashboard != "" || v.InForce(c, time.Now()):
		return false
	case c.Lasting():
		return passed(c.Expires.Add(24 * time.Hour))
	default:
		return passed(c.Expires) || !v.InForce(c, time.Time{}) // what it came from is gone
	}
}

// renewable is how long an expired device stays, so that its user can renew it.
const renewable = 30 * 24 * time.Hour

// sweep handles the credentials, devices and logins that expire.
func sweep(tx *store.Tx, watch *clock.Watch) error {
	devices.PassExpiring(tx)
	tx.RemoveDevices(func(d *store.Device) bool {
		return watch.Passed(d.Expires.Add(renewable)) && tx.Len() < control.MaxBatch
	})
	for _, c := range tx.Credentials() {
		if obsolete(tx.View, c, watch.Passed) && tx.Len() < control.MaxBatch {
			tx.Remove(c)
		}
	}
	for _, l := range tx.Logins() {
		if watch.Passed(l.Expires) && tx.Len() < control.MaxBatch {
			tx.Remove(l)
		}
	}
	return nil
}
