package meshd

import (
	"context"
	"crypto/rand"
	"io"
	"os"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
)

// HoldCommand is the first argument that makes a program call Hold.
const HoldCommand = "hold-network"

// Hold is the process of a container that holds the network namespace for a build, or what a prune must spare. It returns when its input ends.
func Hold([]string) error {
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}

// startBuildHolder starts such a container for a build.
func (t *taskRuntime) startBuildHolder(ctx context.Context, plan agent.AttachmentPlan, hosts []string) (string, func(), error) {
	return t.startHolder(ctx, helper.BuildPrefix, helper.Spec{
		TaskID: plan.TaskID, Network: plan.Networks[0], Others: plan.Networks[1:], DNS: plan.Resolvers, Hosts: hosts,
	})
}

// protectVolumes keeps volumes in use while their tasks are stopped. Only a running container protects them from "docker system prune".
func (t *taskRuntime) protectVolumes(ctx context.Context, volumes []string) (release func(), err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute) // nobody would remove an incomplete container
	defer cancel()
	_, release, err = t.startHolder(ctx, helper.MovePrefix, helper.Spec{Volumes: volumes})
	return release, err
}

func (t *taskRuntime) startHolder(ctx context.Context, prefix string, spec helper.Spec) (id string, remove func(), err error) {
	if spec.Program, err = os.Executable(); err != nil {
		return "", nil, err
	}
	if err := t.runner.Helpers.RemoveStale(ctx, ""); err != nil { // left over if the daemon was killed
		return "", nil, err
	}
	spec.Name, spec.Args = prefix+strings.ToLower(rand.Text()[:12]), []string{HoldCommand}
	container, err := t.runner.Helpers.Start(ctx, spec)
	if err != nil {
		return "", nil, err
	}
	return container.ID(), func() {
		if err := container.Close(); err != nil {
			t.log.Warn("cannot remove a container of meshd", "container", spec.Name, "error", err)
		}
	}, nil
}
