package compose

import (
	"context"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/report"
)

// checkGrants returns one error with all that the user may not deploy. text is the stack, and check has all but its services. It returns
// nil if the manager cannot tell, because the deploy is checked anyway.
func (r *stackConfig) checkGrants(ctx context.Context, api client.APIClient, text []byte, check report.StackCheck) error {
	stack, err := r.source.reload(text)
	if err != nil {
		return err
	}
	namespace, external := convert.NewNamespace(r.source.stack), map[string]bool{}
	for n := range maps.Values(stack.Networks) {
		external[n.Name] = external[n.Name] || n.External.External
	}
	for _, service := range stack.Services {
		spec, err := convert.Service(namespace, service, stack.Networks, stack.Volumes, nil, nil)
		if err != nil { // it refers to a config
			continue
		}
		if add := r.additions.services[service.Name]; add != nil {
			add(&spec)
		}
		created := func(a swarm.NetworkAttachmentConfig) bool { return !external[a.Target] }
		spec.TaskTemplate.Networks = slices.DeleteFunc(spec.TaskTemplate.Networks, created)
		check.Services = append(check.Services, spec)
	}
	var checked report.StackChecked
	if meshapi.New(api).Post(ctx, report.StacksPath+r.source.stack+"/check", check, &checked) != nil || checked.Refusal == "" {
		return nil //nolint:nilerr // earlier versions lack the route
	}
	return errdefs.ErrPermissionDenied.WithMessage(checked.Refusal)
}

// checkGrants is called before the images are built.
func (b *stackBuild) checkGrants(ctx context.Context, text []byte, prune bool) error {
	check := report.StackCheck{Prune: prune}
	for _, one := range b.builds {
		check.Builds = append(check.Builds, one.name)
	}
	if len(check.Builds) == 0 {
		return nil
	}
	return b.stack.checkGrants(ctx, b.cli.Client(), text, check)
}
