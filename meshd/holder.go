package meshd

import (
	"context"
	"crypto/rand"
	"io"
	"os"
	"strings"

	"github.com/meshd/meshd/meshd/api/containers"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/runner"
)

// HoldCommand is the first argument that makes a program call Hold.
const HoldCommand = "hold-network"

// Hold is the process of a container that holds the network namespace for a build. It returns when its input ends.
func Hold([]string) error {
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}

// holderStarter returns the function that starts such a container.
func (d *Daemon) holderStarter(engine *runner.Runner) containers.HolderFunc {
	return func(ctx context.Context, plan agent.AttachmentPlan, hosts []string) (string, func(), error) {
		program, err := os.Executable()
		if err != nil {
			return "", nil, err
		}
		if err := engine.RemoveHelpers(ctx); err != nil { // left over if the daemon was killed
			return "", nil, err
		}
		name := runner.BuildHelperPrefix + strings.ToLower(rand.Text()[:12])
		helper, err := engine.StartHelper(ctx, runner.HelperSpec{
			Name: name, Program: program, Args: []string{HoldCommand},
			TaskID: plan.TaskID, Network: plan.Networks[0], Others: plan.Networks[1:], DNS: plan.Resolvers, Hosts: hosts,
		})
		if err != nil {
			return "", nil, err
		}
		return helper.ID(), func() {
			if err := helper.Close(); err != nil {
				d.log.Warn("cannot remove the container that held the network of a build", "container", name, "error", err)
			}
		}, nil
	}
}
