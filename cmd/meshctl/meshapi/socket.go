package meshapi

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/report"
)

// HasDockerSocket reports whether the connected node says that meshd serves its /var/run/docker.sock.
func HasDockerSocket(ctx context.Context, api client.APIClient) bool {
	version, _ := api.ServerVersion(ctx, client.ServerVersionOptions{}) // without a response, it does not say so
	return slices.ContainsFunc(version.Components, func(c system.ComponentVersion) bool {
		return c.Name == report.Component && c.Details[report.DockerSocket] == "true"
	})
}
