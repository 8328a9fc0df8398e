package nodes

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// enterRequest is a restricted user's request for the container, the exec or the volume in PathValue("id").
type enterRequest struct {
	*http.Request
	Writer  http.ResponseWriter
	Control member.Control
	// Engine is the address of the node's engine in Control.Nodes. Its host is the node's ID.
	Engine url.URL
}

// enterCheck returns an error unless a request may go to its node. It returns the body to send in place of the client's, or nil for none.
type enterCheck func(enterRequest) (body any, err error)

// enterContainer is the enterCheck for any container that the user may enter.
func enterContainer(r enterRequest) (any, error) {
	_, err := r.taskOf(r.PathValue("id"))
	return nil, err
}

// enterVolume is the enterCheck for inspecting and removing a volume.
func enterVolume(r enterRequest) (_ any, err error) {
	r.Control.Store().View(func(v *store.View) {
		err = scope.Volume(v, access.UserOf(r.Context()), r.PathValue("id"), r.Engine.Host, r.Method == http.MethodDelete)
	})
	return nil, err
}

// enterOneOff is the enterCheck for the container of a one-off command.
func enterOneOff(r enterRequest) (any, error) {
	t, err := r.taskOf(r.PathValue("id"))
	if err == nil && t.OneOff == nil {
		err = fault.New(http.StatusForbidden, "container %s does not run a one-off command", r.PathValue("id"))
	}
	return nil, err
}

// enterCreateExec is the enterCheck for a new exec.
func enterCreateExec(r enterRequest) (any, error) {
	var body container.ExecCreateRequest
	if err := wire.DecodeBody(r.Writer, r.Request, &body); err != nil {
		return nil, err
	}
	if body.Privileged {
		return nil, r.refusePrivileged()
	}
	_, err := enterContainer(r)
	return body, err
}

// enterStartExec is the enterCheck for the start of an exec.
func enterStartExec(r enterRequest) (any, error) {
	var body container.ExecStartRequest
	if err := wire.DecodeBody(r.Writer, r.Request, &body); err != nil {
		return nil, err
	}
	_, err := enterExec(r)
	return body, err
}

// enterExec is the enterCheck for an existing exec. Only the node knows its container, and another manager or an admin may have created it.
func enterExec(r enterRequest) (any, error) {
	exec, err := r.inspectExec()
	if err != nil {
		return nil, fault.New(http.StatusServiceUnavailable, "node %s: %v", r.Engine.Host, err)
	}
	t, err := r.taskOf(exec.ContainerID)
	switch {
	case t == nil:
		err = fault.New(http.StatusNotFound, "No such exec instance: %.64s", r.PathValue("id"))
	case exec.ProcessConfig.Privileged:
		err = r.refusePrivileged()
	}
	return nil, err
}

// taskOf returns the task of a container if the user sees it, and an error unless the user may enter it. Only the whole ID counts, since
// the engine could take a name or a prefix for another container. allow.Confined does not look at tasks that have ended.
func (r enterRequest) taskOf(id string) (found *store.Task, err error) {
	err = fault.New(http.StatusNotFound, "No such container: %.64s", id)
	r.Control.Store().View(func(v *store.View) {
		for t := range v.EachTaskOnNode(r.Engine.Host) {
			c, s := t.Status.ContainerStatus, v.Service(t.ServiceID)
			if c != nil && id != "" && c.ContainerID == id && s != nil && !tasklife.Ended(t) {
				found, err = t, allow.Confined(v, s)
				return
			}
		}
	})
	return found, err
}

func (r enterRequest) refusePrivileged() error {
	return access.UserOf(r.Context()).Refusal("a privileged exec", access.Admin, nil)
}

type execInfo struct {
	ContainerID   string
	ProcessConfig struct{ Privileged bool }
}

// inspectExec returns the zero value if no task of the node has the exec.
func (r enterRequest) inspectExec() (exec execInfo, _ error) {
	ctx, cancel := context.WithTimeout(r.Context(), member.ManagerTimeout)
	defer cancel()
	target := r.Engine
	target.Path += "/exec/" + r.PathValue("id") + "/json"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return exec, err
	}
	res, err := r.Control.Nodes().RoundTrip(req)
	if err != nil {
		return exec, err
	}
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		err = json.NewDecoder(io.LimitReader(res.Body, wire.MaxBody)).Decode(&exec)
	case http.StatusNotFound, http.StatusForbidden:
	default:
		err = tunnel.StatusError(res)
	}
	return exec, err
}
