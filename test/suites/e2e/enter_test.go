package e2e

import (
	"context"
	"os/exec"
	"strconv"

	"github.com/moby/moby/client"
)

// The helpers in this file run thousands of times. They start neither docker nor meshctl, which need more processor time than most commands.

// callAPI calls the API of a node.
func callAPI[T any](c *cluster, node string, call func(context.Context, *client.Client) (T, error)) (T, error) {
	c.t.Helper()
	api, err := client.New(client.WithHost("unix://" + c.socket(node)))
	if err != nil {
		c.t.Fatal(err)
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return call(ctx, api)
}

func listNodes(ctx context.Context, api *client.Client) (client.NodeListResult, error) {
	return api.NodeList(ctx, client.NodeListOptions{})
}

// on runs a command in a node's namespaces.
func (c *cluster) on(node string, args ...string) result {
	c.t.Helper()
	r, err := c.capture(func(cmd *exec.Cmd) error { return c.lab().Exec(node, cmd) }, nil, args)
	if err != nil {
		return result{code: 1, err: err.Error()}
	}
	return r
}

// in runs a command in a task's container.
func (c *cluster) in(tk task, args ...string) result {
	c.t.Helper()
	return c.inContainer(tk.Node, tk.Name+"."+tk.ID, args...)
}

// inContainer runs a command in a container. The network clients of the sample need only its namespaces. Access to files also depends on its
// user and its cgroup, and so needs docker exec.
func (c *cluster) inContainer(node, container string, args ...string) result {
	c.t.Helper()
	if len(args) > 1 && args[0] == "sample" && args[1] != "show" {
		if pid := c.firstProcess(node, container); pid != 0 {
			return c.on(node, append([]string{"nsenter", "-t", strconv.Itoa(pid), "-n", "-m", "-u", "/bin/sample"}, args[1:]...)...)
		}
	}
	return c.docker(node, append([]string{"exec", container}, args...)...)
}

// firstProcess returns the ID of a container's first process on its node, or zero if there is none or the node does not answer.
func (c *cluster) firstProcess(node, container string) int {
	c.t.Helper()
	r, err := callAPI(c, node, func(ctx context.Context, api *client.Client) (client.ContainerInspectResult, error) {
		return api.ContainerInspect(ctx, container, client.ContainerInspectOptions{})
	})
	if err != nil {
		c.t.Log(err)
		return 0
	}
	return r.Container.State.Pid
}

// pid is firstProcess for a task that has to run.
func (c *cluster) pid(tk task) int {
	c.t.Helper()
	pid := c.firstProcess(tk.Node, tk.Name+"."+tk.ID)
	if pid == 0 {
		c.t.Fatalf("%+v has no process", tk)
	}
	return pid
}
