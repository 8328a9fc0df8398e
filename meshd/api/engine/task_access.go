package engine

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Container holds the fields of an inspected container that IsTask needs.
type Container struct {
	Name, Image string
	Config      struct{ Labels map[string]string }
}

// IsTask reports whether a container belongs to a task. Its labels alone do not say that: they may be those of its image,
// because docker commit copies the labels of a container into the image.
func (e *Engine) IsTask(ctx context.Context, c Container) bool {
	task := c.Config.Labels[netopt.Task]
	if task == "" || strings.HasSuffix(c.Name, "."+task) {
		return task != ""
	}
	// Somebody may have renamed the container of the task.
	var image struct {
		Config struct{ Labels map[string]string }
	}
	err := e.Get(ctx, "/images/"+url.PathEscape(c.Image)+"/json", &image)
	return err != nil || image.Config.Labels[netopt.Task] != task
}

// CheckTaskRequest returns an error unless a request runs a command in the container of a task, reads its log, copies its files, or
// inspects or removes a volume. The request's path must be clean.
func (e *Engine) CheckTaskRequest(r *http.Request) error {
	_, rest, _ := wire.SplitVersion(r.URL.Path)
	parts := strings.Split(rest, "/")[1:]
	if len(parts) == 2 && parts[0] == "volumes" && (r.Method == http.MethodGet || r.Method == http.MethodDelete) {
		return nil
	}
	if len(parts) != 3 {
		return fault.New(http.StatusNotFound, "page not found")
	}
	container, oneOff := parts[1], false
	switch r.Method + " " + parts[0] + " " + parts[2] {
	case "GET containers json", "POST containers exec", "GET containers logs", "HEAD containers archive", "GET containers archive", "PUT containers archive":
	case "POST containers attach", "POST containers wait", "POST containers resize", "POST containers kill":
		oneOff = true
	case "GET exec json", "POST exec start", "POST exec resize":
		var exec struct{ ContainerID string }
		if err := e.Get(r.Context(), "/exec/"+url.PathEscape(parts[1])+"/json", &exec); err != nil {
			return err
		}
		container = exec.ContainerID
	default:
		return fault.New(http.StatusForbidden, "managers may only run commands in tasks on other nodes, not %s %s", r.Method, rest)
	}
	var c Container
	if err := e.Get(r.Context(), "/containers/"+url.PathEscape(container)+"/json", &c); err != nil {
		return err
	}
	if !e.IsTask(r.Context(), c) {
		return fault.New(http.StatusForbidden, "container %s is not a task of this swarm", container)
	}
	if oneOff && c.Config.Labels[label.OneOff] == "" {
		return fault.New(http.StatusForbidden, "container %s does not run a one-off command", container)
	}
	return nil
}
