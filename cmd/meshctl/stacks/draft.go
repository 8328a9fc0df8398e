// Package stacks deploys a stack atomically, shows what a deploy would change, and lists and rolls back earlier deploys.
//
// Apply sends the objects of a stack to a transaction on a manager, which the API calls a draft, and then commits it. A dry run asks for
// the plan of the transaction instead. The requests are those of the Docker API, and Redirect sends them to the transaction.
package stacks

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/report"
)

// draft is a copy of the cluster's state on a manager. Docker's client writes to it, because Redirect changes its requests.
type draft struct {
	api        meshapi.Client
	id, path   string
	redirected bool
}

type draftKey struct{}

var apiVersion = regexp.MustCompile(`/v\d+\.\d+\b`)

// Redirect is a hook for Docker's client. It sends a request to the draft in its context, if there is one. The draft is a part of the
// path, so that no server or proxy can ignore it.
func Redirect(r *http.Request) error {
	if d, ok := r.Context().Value(draftKey{}).(*draft); ok {
		if at := apiVersion.FindStringIndex(r.URL.Path); at != nil { // only the ping has no version
			r.URL.Path, r.URL.RawPath, d.redirected = r.URL.Path[:at[1]]+d.path+r.URL.Path[at[1]:], "", true
		}
	}
	return nil
}

// begin creates the draft, and returns the context for requests to it.
func (d *draft) begin(ctx context.Context, docker client.APIClient, stack report.DraftRequest) (context.Context, error) {
	created, err := report.CreateDraft.Call(ctx, d.api, stack)
	if err != nil {
		return nil, err
	}
	d.id, d.path = created.ID, report.DraftsPath+created.ID
	ctx = context.WithValue(ctx, draftKey{}, d)
	// Docker's client has a connection of its own, which a load balancer may have led to another manager.
	_, err = docker.SecretList(ctx, client.SecretListOptions{Filters: client.Filters{}.Add("id", created.ID)})
	if err == nil && !d.redirected {
		err = errors.New("this client cannot send requests to a draft")
	}
	return ctx, err
}

// end removes the draft unless it is used up. If that fails, it expires.
func (d *draft) end(ctx context.Context) {
	defer d.api.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	if d.path != "" {
		_, _ = report.RemoveDraft.For(d.id).Do(ctx, d.api)
	}
}

// use returns the path of the draft's last request.
func (d *draft) use(action string) (path string) {
	path, d.path = d.path+action, ""
	return path
}

// Deploy calls send, and then stores all its changes at once. If it gets no draft, as behind a proxy that passes only Docker's API,
// send changes the cluster directly.
func Deploy(ctx context.Context, docker client.APIClient, stack report.DraftRequest, send func(context.Context) error) (done report.Commit, _ error) {
	d := &draft{api: meshapi.NewLasting(docker)}
	defer d.end(ctx)
	drafting, err := d.begin(ctx, docker, stack)
	if errdefs.IsUnavailable(err) {
		return done, err
	} else if err != nil {
		return done, send(ctx)
	}
	if err := send(drafting); err != nil {
		return done, fmt.Errorf("%w\nThe stack was not changed.", err) //nolint:staticcheck // a sentence for the user
	}
	query := url.Values{"name": {stack.Name}} // the audit log records the name
	done, err = endpoint.Decode[report.Commit](d.api.Open(ctx, http.MethodPost, d.use("/commit"), query, nil))
	return done, unknownOutcome(err)
}

// dryRun calls send, and returns what its requests would change.
func dryRun(
	ctx context.Context, docker client.APIClient, stack report.DraftRequest, send func(context.Context) error,
) (p report.Plan, _ error) {
	d := &draft{api: meshapi.NewLasting(docker)}
	defer d.end(ctx)
	drafting, err := d.begin(ctx, docker, stack)
	if err == nil {
		err = send(drafting)
	}
	if err == nil {
		p, err = endpoint.Decode[report.Plan](d.api.Open(ctx, http.MethodPost, d.use("/plan"), nil, strings.NewReader("null")))
	}
	return p, err
}

// unknownOutcome adds advice to the error of a change that got no response.
func unknownOutcome(err error) error {
	if errors.As(err, new(*url.Error)) {
		return fmt.Errorf(`%w; "meshctl stack history" shows whether the change was stored`, err)
	}
	return err
}
