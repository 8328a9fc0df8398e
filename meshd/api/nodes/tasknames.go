package nodes

import (
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

var (
	ofContainer = regexp.MustCompile(`^/containers/([^/]+)(/(?:json|exec|logs|archive))$`)
	containerID = regexp.MustCompile(`^[0-9a-f]{64}$`)
)

// TaskResolver finds the containers of tasks.
type TaskResolver struct {
	Node   member.Node
	Engine *engine.Engine
}

// match is a container that has the wanted name.
type match struct {
	node, id         string
	service, project string
	runs             bool
	created          time.Time
}

// Resolve returns the request for the container of the task that r names, or else r. A container of the engine keeps its name, unless it
// only reserves that.
func (t TaskResolver) Resolve(r *http.Request) (*http.Request, error) {
	if access.UserOf(r.Context()).Restricted() { // these routes are for admins
		return r, nil
	}
	if err := t.checkHabit(r); err != nil {
		return nil, err
	}
	parts := ofContainer.FindStringSubmatch(r.URL.Path)
	if parts == nil || containerID.MatchString(parts[1]) && parts[2] != "/logs" { // "docker logs" goes on with the ID that it has inspected
		return FollowExec(r), nil
	}
	ref, self := parts[1], t.Node.Status()
	found := t.find(r.Context(), ref)
	var own engine.Container // the engine also takes a name such as "db" for the beginning of an ID
	if len(found) == 0 || t.Engine.Get(r.Context(), "/containers/"+url.PathEscape(ref)+"/json", &own) == nil &&
		own.Name == "/"+ref && own.Config.Labels[label.Reserved] == "" {
		return r, nil
	}
	best, err := choose(found, ref)
	if err != nil {
		return nil, err
	}
	r = r.WithContext(r.Context())
	r.URL = &url.URL{Path: "/containers/" + best.id + parts[2], RawQuery: r.URL.RawQuery}
	if best.node != self.NodeID {
		r = Redirect(r, best.node)
	}
	return r, nil
}

func (t TaskResolver) find(ctx context.Context, ref string) (found []match) {
	if c, manager := t.Node.Manager(); manager {
		c.Store().View(func(v *store.View) { found = inCluster(v, ref) })
	} else if self := t.Node.Status(); member.InSwarm(self.State) {
		found = t.onNode(ctx, self.NodeID, ref)
	}
	return found
}

// choose returns the newest container that runs, or else the newest one.
func choose(found []match, ref string) (match, error) {
	best := found[0]
	for _, m := range found {
		if m.service != best.service {
			return m, fault.New(http.StatusConflict, `services %s and %s both have a container %s: use the ID from "meshctl compose ps -q"`, best.service, m.service, ref)
		}
		if m.runs && !best.runs || m.runs == best.runs && m.created.After(best.created) {
			best = m
		}
	}
	return best, nil
}

func inCluster(v *store.View, ref string) (found []match) {
	for _, s := range v.Services() {
		spec := s.Active().TaskTemplate.ContainerSpec
		if !label.InProject(spec) {
			continue
		}
		for t := range v.EachTaskOfService(s.ID) {
			c := t.Status.ContainerStatus
			if c != nil && c.ContainerID != "" && (t.ID == ref || c.ContainerID == ref || !t.Hook() && label.ContainerNameOf(spec.Labels, s.Stack(), t.Slot) == ref) {
				runs := tasklife.Started(t) && !tasklife.Ended(t)
				found = append(found, match{t.NodeID, c.ContainerID, s.Spec.Name, s.Stack(), runs, t.CreatedAt})
			}
		}
	}
	return found
}

func (t TaskResolver) onNode(ctx context.Context, self, ref string) (found []match) {
	for _, c := range t.labelled(ctx, label.Compose) {
		service, rest, _ := strings.Cut(c.Labels["com.docker.swarm.task.name"], ".")
		number, _, _ := strings.Cut(rest, ".")
		slot, _ := strconv.Atoi(number) // a global service has none
		hook := c.Labels[label.OneOff]+c.Labels[label.PreStart] != ""
		if c.Labels[netopt.Task] == ref || !hook && label.ContainerNameOf(c.Labels, c.Labels[store.StackLabel], slot) == ref {
			runs := c.State == container.StateRunning
			found = append(found, match{self, c.ID, service, c.Labels[store.StackLabel], runs, time.Unix(c.Created, 0)})
		}
	}
	return found
}

// labelled returns the engine's containers that have all of some labels.
func (t TaskResolver) labelled(ctx context.Context, labels ...string) (all []container.Summary) {
	query := url.Values{"all": {"1"}, "filters": {wire.Filters{"label": labels}.Encode()}}
	_ = t.Engine.Get(ctx, "/containers/json?"+query.Encode(), &all) // the request itself reports a failure of the engine
	return all
}
