package services

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
)

// operate reports whether a restricted user only restarts or scales a service. It then derives the spec from the stored one, because
// Docker's client sorts lists and adds empty fields. Other changes need a deployer.
func (ch *serviceChange) operate(r *http.Request, c member.Control) (only bool, err error) {
	u := access.UserOf(r.Context())
	if ch.Rollback && ch.Auth != "" {
		return false, u.Require(access.Deploy, "a rollback with a new registry login")
	}
	if !u.Restricted() || ch.Rollback || !ch.Alone {
		return false, nil
	}
	err = lookup.View(c.Store(), func(v *store.View) error {
		old, err := lookup.Service(v, r.PathValue("id"))
		if err != nil {
			return err
		}
		if !v.Current(old, ch.base) {
			return store.ErrSequence
		}
		want := old.Spec
		want.TaskTemplate = deploy.ShownTemplate(v.Whole(), old)
		want.Mode, want.TaskTemplate.ForceUpdate = ch.Spec.Mode, ch.Spec.TaskTemplate.ForceUpdate
		want.Labels = stopped.CopyLabels(want.Labels, ch.Spec.Labels)
		refusal := u.Require(access.Deploy, "an update that does more than restart, scale or roll back")
		asked := want.TaskTemplate.ForceUpdate != old.Spec.TaskTemplate.ForceUpdate || !reflect.DeepEqual(want.Mode, old.Spec.Mode)
		if only = (asked || refusal != nil) && ch.Auth == "" && (reflect.DeepEqual(want, ch.Spec) || meaning(want) == meaning(ch.Spec)); !only {
			return refusal
		}
		ch.Spec = want
		return nil
	})
	return only, err
}

func meaning(s swarm.ServiceSpec) string {
	var tree any
	s.TaskTemplate = store.WithFileVersions(s.TaskTemplate, "")
	data, _ := json.Marshal(s) // the spec has arrived as JSON
	_ = json.Unmarshal(data, &tree)
	return canonical("", tree)
}

// canonical returns a text for a JSON field without its empty parts. It keeps the order only of commands.
func canonical(name string, value any) string {
	var parts []string
	switch value := value.(type) {
	case nil:
	case map[string]any:
		for key, field := range value {
			parts = append(parts, canonical(key, field))
		}
	case []any:
		for _, item := range value {
			parts = append(parts, canonical("", item))
		}
	default:
		parts = []string{fmt.Sprintf("%#v", value)}
	}
	if parts = slices.DeleteFunc(parts, func(p string) bool { return p == "" }); len(parts) == 0 {
		return ""
	}
	if name != "Command" && name != "Args" && name != "Test" {
		slices.Sort(parts)
	}
	return fmt.Sprintf("%q%v", name, parts)
}
