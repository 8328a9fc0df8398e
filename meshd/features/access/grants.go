package access

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"

	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

var stackName = regexp.MustCompile(`^[a-zA-Z0-9][\w.-]{0,62}$`)

func describe(v *store.View, s *store.Stack) accessapi.Grants {
	out := accessapi.Grants{
		Stack: s.Name, Hosts: s.Hosts, Ports: s.Ports, Paths: s.Paths, Images: s.Images, MaxReplicas: &s.MaxReplicas, MaxMemory: &s.MaxMemory,
	}
	for _, id := range s.Networks {
		if n := v.Whole().Network(id); n != nil {
			out.Networks = append(out.Networks, n.Spec.Name)
		}
	}
	return out
}

func listGrants(r member.Request) ([]accessapi.Grants, error) {
	var all []accessapi.Grants
	r.Control.Store().View(func(v *store.View) {
		for _, s := range v.Stacks() {
			all = append(all, describe(v, s))
		}
	})
	slices.SortFunc(all, func(a, b accessapi.Grants) int { return cmp.Compare(a.Stack, b.Stack) })
	return all, nil
}

func changeGrants(r member.Request, req accessapi.ChangeGrants) (out accessapi.Grants, _ error) {
	if !stackName.MatchString(req.Stack) {
		return out, fault.Invalid("%.80q is not the name of a stack", req.Stack)
	}
	r.Writer.Header().Set(audit.Object, req.Stack)
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) (err error) {
		old := tx.Stack(req.Stack)
		s := new(*cmp.Or(old, &store.Stack{Name: req.Stack}))
		if err := apply(tx.View, s, req); err != nil {
			return err
		}
		out = describe(tx.View, s)
		if out.Warnings, err = allow.Grant(tx.View, s); err != nil {
			return fault.New(http.StatusConflict, "%v", err)
		}
		if !req.Remove && !owner.HasUsers(tx.View, s.Name) && len(tx.ServicesOf(s.Name)) == 0 {
			out.Warnings = append(out.Warnings, "there is no stack "+s.Name+" yet")
		}
		switch empty := len(s.Hosts)+len(s.Ports)+len(s.Networks)+len(s.Paths)+len(s.Images) == 0 && s.MaxReplicas == 0 && s.MaxMemory == 0; {
		case old != nil && empty:
			tx.Remove(old)
		case old != nil:
			tx.Update(s)
		case !empty:
			tx.Create(s)
		}
		return nil
	})
	return out, err
}

func apply(v *store.View, s *store.Stack, req accessapi.ChangeGrants) error {
	s.MaxReplicas, s.MaxMemory = *cmp.Or(req.MaxReplicas, &s.MaxReplicas), *cmp.Or(req.MaxMemory, &s.MaxMemory)
	switch {
	case req.Remove && cmp.Or(req.MaxReplicas, req.MaxMemory) != nil:
		return fault.Invalid("to remove a limit, set it to 0 without --rm")
	case s.MaxReplicas < 0 || s.MaxMemory != 0 && s.MaxMemory < limits.EngineMemory:
		return fault.Invalid("no task fits into this limit: write --max-replicas 10 or --max-memory 2G, or 0 for no limit")
	}
	edit := func(list *[]string, values []string, parse func(string) (string, error)) error {
		for _, text := range values {
			value, err := parse(text)
			switch {
			case err != nil:
				return fault.Invalid("%v", err)
			case req.Remove && !slices.Contains(*list, value):
				return fault.Invalid(`stack %s has no grant %.80q; "meshctl access grant %[1]s" lists them`, s.Name, text)
			}
			// A path replaces the same one with another mode, and a port the same one with other addresses.
			*list = slices.DeleteFunc(slices.Clone(*list), func(o string) bool { return allow.Widest(o) == allow.Widest(value) })
			if !req.Remove {
				*list = append(*list, value)
			}
		}
		return nil
	}
	s.Networks = slices.DeleteFunc(slices.Clone(s.Networks), func(id string) bool { return v.Network(id) == nil })
	return cmp.Or(edit(&s.Hosts, req.Hosts, allow.ParseHost), edit(&s.Ports, req.Ports, allow.ParsePort), edit(&s.Paths, req.Paths, allow.ParsePath),
		edit(&s.Images, req.Images, allow.ParseImage), edit(&s.Networks, req.Networks, func(name string) (string, error) {
			if n := cmp.Or(v.Network(name), v.NetworkByName(name)); n != nil && !n.Spec.Ingress {
				return n.ID, nil
			}
			return "", fault.Invalid("the cluster has no network %.80q that stacks can share", name)
		}))
}
