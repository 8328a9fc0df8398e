package access

import (
	"slices"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/guard"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// register replaces the list of a dashboard's users. Removed ones stay removed, because a copy of its file may still have them.
func register(r member.Request, req accessapi.DashboardUsers) (endpoint.None, error) {
	invalid := func(u report.Credential) bool { return !plainName.MatchString(u.ID) || guard.CheckDeclared(u) != nil }
	if req.Dashboard == "" || slices.ContainsFunc(req.Users, invalid) {
		return endpoint.None{}, fault.Invalid("name the Dashboard, and give each of its Users a valid ID, Name, Role and Stacks")
	}
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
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
	return endpoint.None{}, err
}
