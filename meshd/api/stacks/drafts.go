package stacks

import (
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/preview"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/store"
)

// draftLife is how long a draft waits for the next request. The client may be asking its user for a password.
const draftLife = 5 * time.Minute

// drafts holds the drafts of a manager. A request takes its draft, so that it has it for itself, and then puts it back.
type drafts struct {
	mu  sync.Mutex
	all map[string]*draft
}

// add adds a draft as taken.
func (s *drafts) add(d *draft) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) >= maxDrafts {
		return errTooMany(maxDrafts)
	}
	if count, _ := s.usedBy(d.user); count >= maxDrafts/userShare {
		return fault.New(http.StatusServiceUnavailable, "%s already has %d unfinished deploys on this manager: try again later", d.user.Name, count)
	}
	s.all[d.deploy.ID] = d
	return nil
}

func (s *drafts) put(d *draft) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id := d.deploy.ID; s.all[id] == d {
		d.expiry = time.AfterFunc(draftLife, func() { s.remove(id) })
	}
}

// open reports whether a draft exists for the user of a request. Admins share theirs.
func (s *drafts) open(r *http.Request, id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	d, u := s.all[id], access.UserOf(r.Context())
	return d != nil && (!u.Restricted() && !d.user.Restricted() || reflect.DeepEqual(u, d.user))
}

// take returns a draft, or nil if there is none or another request has it.
func (s *drafts) take(id string) *draft {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.all[id]; d != nil && d.expiry != nil && d.expiry.Stop() {
		return d
	}
	return nil
}

func (s *drafts) remove(id string) {
	s.take(id) // stops its timer
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, id)
}

func (h *Handlers) createDraft(r member.Request, stack report.DraftRequest) (report.Draft, error) {
	if stack.Name == "" {
		return report.Draft{}, fault.Invalid("the name of the stack is missing")
	}
	c := r.Control
	if u := access.UserOf(r.Context()); u.Restricted() {
		if err := scope.Need(u, access.Deployer, stack.Name, "a deploy"); err != nil {
			return report.Draft{}, err
		}
		u.Stacks = []string{stack.Name}
		c = member.Scoped(c, scope.Scope{User: u})
	}
	awaitClosed(r.Context(), c, stack.Name)
	deploy := h.newDeploy(r.Request, c, stack.Name)
	deploy.Unsent = stack.Unsent
	d, err := newDraft(r.Context(), c, deploy)
	if err == nil {
		d.replaced = stack.Replaced
		err = d.include(r.Context(), stack.Unsent)
	}
	if err == nil {
		err = h.drafts.add(d)
	}
	if err != nil {
		return report.Draft{}, err
	}
	h.drafts.put(d)
	return report.Draft{ID: d.deploy.ID}, nil
}

func (h *Handlers) removeDraft(r member.Request, none endpoint.None) (endpoint.None, error) {
	if id := r.ID(); h.drafts.open(r.Request, id) {
		h.drafts.remove(id)
	}
	return none, nil
}

// draftable matches the requests of a deploy. Others could change something outside of the draft.
var draftable = regexp.MustCompile(`^(GET /(info|nodes|distribution/.+|(networks|secrets|configs|services)(/[^/]+)?)|` +
	`POST /networks/create|POST /(secrets|configs|services)/(create|[^/]+/update)|DELETE /services/[^/]+)$`)

// serveDraft handles a request below a draft. A plan or a commit is its last one.
func (h *Handlers) serveDraft(w http.ResponseWriter, r *http.Request, id, path string) error {
	var d *draft
	if h.drafts.open(r, id) {
		d = h.drafts.take(id)
	}
	if d == nil { // not 404, which clients take for a missing object
		return fault.New(http.StatusGone, "the manager no longer has this deploy, because it has restarted or waited for %v: try again", draftLife)
	}
	request := r.Method + " " + path
	switch request {
	case "POST /plan":
		defer h.drafts.remove(id)
		return d.servePlan(w, r)
	case "POST /commit":
		defer h.drafts.remove(id)
		return member.OnManager(h.Node, d.serveCommit)(w, r)
	}
	defer h.drafts.put(d)
	if !draftable.MatchString(request) {
		return fault.Invalid("%s cannot be a part of a deploy", request)
	}
	if r.Method != http.MethodGet {
		body, err := wire.ReadBody(w, r)
		if err == nil {
			err = h.drafts.charge(d, wire.WithBody(r, body))
		}
		if err != nil {
			return err
		}
	}
	r = r.WithContext(member.WithControl(r.Context(), d))
	r.URL = &url.URL{Path: path, RawQuery: r.URL.RawQuery}
	err := h.Route(w, r)
	if path == "/networks/create" {
		d.networks = append(d.networks, d.state.TakeSteps()...)
	} else {
		d.steps = append(d.steps, d.state.TakeSteps()...)
	}
	return err
}

func (d *draft) servePlan(w http.ResponseWriter, r *http.Request) error {
	warnings, err := d.review()
	if err != nil {
		return err
	}
	if err := d.finish(r.Context()); err != nil {
		return err
	}
	plan, err := preview.Plan(r.Context(), d.before, d.state)
	if err == nil {
		plan.Warnings = append(plan.Warnings, warnings...)
		wire.Reply(w, http.StatusOK, plan)
	}
	return err
}

func (d *draft) serveCommit(w http.ResponseWriter, r *http.Request, _ member.Control) error {
	warnings, err := d.review()
	if err != nil {
		return err
	}
	if err := d.commit(r.Context()); err != nil {
		return err
	}
	out := report.Commit{Warnings: warnings}
	d.before.View(func(before *store.View) {
		d.state.View(func(after *store.View) { out.NewData = history.ChangedFiles(before, after, d.deploy.Stack) })
	})
	wire.Reply(w, http.StatusOK, out)
	return nil
}
