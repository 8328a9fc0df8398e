package nodes

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// After a take-over, Compose finds none of its containers, and their names belong to placeholders. So the engine would report success for
// "docker compose stop" and "docker stop db", and a script would go on to restore the files of a running database.

var changeOfContainer = regexp.MustCompile(
	`^(?:POST /containers/([^/]+)/(start|stop|restart|kill|pause|unpause)|DELETE /containers/([^/]+))$`)

// instead has the arguments of "meshctl compose" for each of those changes. A removal has no name.
var instead = map[string]string{
	"start": "start SERVICE", "unpause": "start SERVICE", "restart": "restart SERVICE",
	"stop": "stop SERVICE", "pause": "stop SERVICE", "": "stop SERVICE",
	"kill": `stop -t 0 SERVICE", or for a signal "meshctl compose exec SERVICE kill -HUP 1`,
}

// checkHabit returns an error for a request that is meant for the containers of a project which the cluster runs.
func (t TaskResolver) checkHabit(r *http.Request) error {
	if !member.InSwarm(t.Node.Status().State) {
		return nil
	}
	if parts := changeOfContainer.FindStringSubmatch(r.Method + " " + r.URL.Path); parts != nil {
		return t.checkChange(r.Context(), cmp.Or(parts[1], parts[3]), parts[2])
	}
	if project := composeLists(r); project != "" && t.runs(r.Context(), project) {
		return fault.New(http.StatusConflict, `meshd runs project %s, so Docker Compose would not find its containers: `+
			`use "meshctl compose" instead of "docker compose". If you mean another project, name it with -p`, project)
	}
	return nil
}

func (t TaskResolver) checkChange(ctx context.Context, ref, change string) error {
	if containerID.MatchString(ref) && change != "stop" { // "docker run" must not wait, and only a stop of a placeholder would succeed
		return nil
	}
	var own engine.Container
	_ = t.Engine.Get(ctx, "/containers/"+url.PathEscape(ref)+"/json", &own) // it need not exist
	project := own.Config.Labels[label.Reserved]
	if project == "" && own.Name == "/"+ref {
		return nil
	}
	if project == "" { // a name wins over the beginning of another container's ID
		for _, m := range t.find(ctx, ref) {
			if own.Name == "" || m.id != ref {
				project = m.project
			}
		}
	}
	if project == "" || change == "" && !t.deployed(ctx, project) { // the placeholders of a project that is gone may be removed
		return nil
	}
	return fault.New(http.StatusConflict, `%s is a service of project %s, which meshd runs: in its directory, use "meshctl compose %s"`,
		ref, project, instead[change])
}

// composeLists returns the project whose containers Docker Compose asks for, or "" for other requests.
func composeLists(r *http.Request) (project string) {
	if r.Method != http.MethodGet || r.URL.Path != "/containers/json" {
		return ""
	}
	f, _ := wire.DecodeFilters(r.URL.Query().Get("filters")) // the engine reports invalid ones
	if !slices.Contains(f["label"], label.ComposeHash) && !slices.Contains(f["label"], label.ComposeOneOff+"=False") {
		return ""
	}
	for _, l := range f["label"] {
		if name, found := strings.CutPrefix(l, label.ComposeProject+"="); found {
			project = name
		}
	}
	return project
}

// runs reports whether a project has been taken from Compose on this node, or is deployed and Compose has none of that name here.
func (t TaskResolver) runs(ctx context.Context, project string) bool {
	return len(t.labelled(ctx, label.Reserved+"="+project)) > 0 ||
		t.deployed(ctx, project) && len(t.labelled(ctx, label.ComposeProject+"="+project, label.ComposeHash)) == 0
}

// deployed reports whether the cluster has a project. A worker knows only its own tasks.
func (t TaskResolver) deployed(ctx context.Context, project string) (found bool) {
	c, manager := t.Node.Manager()
	if !manager {
		return len(t.labelled(ctx, label.Compose, store.StackLabel+"="+project)) > 0
	}
	c.Store().View(func(v *store.View) {
		found = slices.ContainsFunc(v.Services(), func(s *store.Service) bool {
			return s.Stack() == project && label.InProject(s.Active().TaskTemplate.ContainerSpec)
		})
	})
	return found
}
