package access

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/access/sso"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func describeTrust(t *store.Trust) report.Credential {
	rules := []string{t.Issuer}
	if t.Type == accessapi.TrustDevice {
		rules = append(rules, "(device)")
	}
	for _, name := range slices.Sorted(maps.Keys(t.Claims)) {
		rules = append(rules, name+"="+strings.Join(t.Claims[name], "|"))
	}
	return report.Credential{ID: t.ID, Name: t.Name, Role: t.Role, Stacks: t.Stacks, Trust: strings.Join(rules, " ")}
}

func addTrust(r member.Request, req accessapi.AddTrust) (out accessapi.AddedTrust, _ error) {
	t, err := sso.NewTrust(req)
	if err = cmp.Or(err, credential.CheckRole(req.Role, req.Stacks)); err != nil {
		return out, fault.Invalid("%v", err)
	}
	if !plainName.MatchString(t.Name) || len(t.Name) > 100 {
		return out, fault.Invalid("invalid --name %q: use up to 100 letters and digits, and after the first also . _ @ + -", t.Name)
	}
	for _, other := range trustsOf(r.Control) {
		share(t, t, other)
	}
	if accessapi.ForPeople(t.Type) && t.ClientID == "" {
		return out, fault.Invalid("--client-id is missing; the issuer shows it when you register an application")
	}
	if err := sso.Check(r.Context(), t); err != nil {
		return out, fault.Invalid("%v", err)
	}
	err = store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		if tx.TrustByName(t.Name) != nil || len(named(tx.View, t.Name)) > 0 {
			return fault.New(http.StatusConflict, `the name %s is taken: choose another with --name, or run "meshctl access rm %[1]s"`, t.Name)
		}
		for _, other := range tx.Trusts() {
			next := *other
			if share(&next, t, other); next.ClientID != other.ClientID {
				return fault.Invalid("all trusts in an issuer use one client, and %s has --client-id %s", other.Name, other.ClientID)
			} else if next.CA != other.CA || next.ClientSecret != other.ClientSecret {
				tx.Update(&next)
			}
		}
		tx.Create(t)
		out = accessapi.AddedTrust{Cluster: tx.Cluster().ID, API: credential.API(tx.View), Warnings: warnings(tx.View, describeTrust(t))}
		return nil
	})
	if err == nil {
		r.Writer.Header().Set(audit.Object, t.Name)
	}
	return out, err
}

// share writes the settings that two trusts in one issuer have in common. Those of the new one win, so that a secret can be replaced.
func share(to, added, old *store.Trust) {
	if added.Issuer != old.Issuer {
		return
	}
	to.CA = cmp.Or(added.CA, old.CA)
	if added.Type == old.Type {
		to.ClientID, to.ClientSecret = cmp.Or(added.ClientID, old.ClientID), cmp.Or(added.ClientSecret, old.ClientSecret)
	}
}

func trustsOf(c member.Control) (all []*store.Trust) {
	c.Store().Whole().View(func(v *store.View) { all = v.Trusts() })
	return all
}
