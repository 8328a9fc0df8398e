package stacks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
)

// When a deploy asks the registry for the digest of an image.
const (
	ResolveAlways  = "always"
	ResolveChanged = "changed"
	ResolveNever   = "never"
)

// Options says how Apply deploys a stack.
type Options struct {
	// Prune removes the services that are neither in the specs nor in Spared.
	Prune  bool
	Spared []string
	// Unsent and Replaced are those of report.DraftRequest.
	Unsent, Replaced []string
	Resolve          string
	// Login returns the registry login that a service with an image gets. It may be nil.
	Login  func(image string) (string, error)
	DryRun bool
}

// Result is what Apply has changed, or would change.
type Result struct {
	Changes []rollout.Change
	// Plan is only set after a dry run.
	Plan report.Plan

	stack string
	began time.Time
}

// sender makes the requests of one deploy. Its messages are those of "docker stack deploy", which scripts may read.
type sender struct {
	Specs
	Options
	api client.APIClient
	out io.Writer

	ids      map[Object]string
	changes  []rollout.Change
	warnings []string
	// refused names the service that the user may not deploy.
	refused string
}

// Apply sends a stack to a draft, and stores the draft unless this is a dry run. A dry run prints nothing.
func Apply(ctx context.Context, cli command.Cli, specs Specs, o Options) (r Result, err error) {
	r = Result{stack: specs.Name, began: time.Now()}
	s := &sender{Specs: specs, Options: o, api: cli.Client(), out: cli.Out(), ids: map[Object]string{}}
	send := func(drafting context.Context) error {
		err := specs.Check(ctx, s.api)
		if err == nil {
			err = s.send(drafting)
		}
		if err != nil { // that is only the first refusal, and the user needs all of them
			return cmp.Or(specs.CheckGrants(ctx, s.api, report.StackCheck{Refused: s.refused, Prune: o.Prune}), err)
		}
		r.Changes = s.changes
		return nil
	}
	request := report.DraftRequest{Name: specs.Name, Unsent: o.Unsent, Replaced: o.Replaced}
	if o.DryRun {
		s.out = io.Discard
		r.Plan, err = dryRun(ctx, s.api, request, send)
		r.Plan.Warnings = append(s.warnings, r.Plan.Warnings...)
		return r, err
	}
	done, err := Deploy(ctx, s.api, request, send)
	for _, object := range done.NewData {
		s.say("Updated %s", object)
	}
	PrintWarnings(cli, append(s.warnings, done.Warnings...))
	return r, err
}

// Await waits until the services run, and the access that the deploy takes away is closed on all nodes.
func (r Result) Await(ctx context.Context, cli command.Cli, timeout time.Duration, quiet bool) error {
	if err := (dockercmd.Waiting{Timeout: timeout, Quiet: quiet, Stack: r.stack}).For(ctx, cli, r.Changes); err != nil {
		return err
	}
	return dockercmd.AwaitRevocations(ctx, cli, r.began, timeout, []string{"stack/" + r.stack})
}

func (s *sender) say(format string, args ...any) {
	fmt.Fprintln(s.out, terminal.Printable(fmt.Sprintf(format, args...)))
}

func (s *sender) warn(format string, args ...any) {
	s.warnings = append(s.warnings, fmt.Sprintf(format, args...))
}

func (s *sender) inStack() client.Filters {
	return client.Filters{}.Add("label", convert.LabelNamespace+"="+s.Name)
}

func (s *sender) send(ctx context.Context) error {
	if info, err := s.api.Info(ctx, client.InfoOptions{}); err != nil || !info.Info.Swarm.ControlAvailable {
		return cmp.Or(err, errors.New(`this node is not a swarm manager: connect to one, or run "meshctl swarm init"`))
	}
	for _, step := range []func(context.Context) error{s.prune, s.sendNetworks, s.sendObjects, s.sendServices} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// deployed returns the services of the stack by name.
func (s *sender) deployed(ctx context.Context) (map[string]swarm.Service, error) {
	list, err := s.api.ServiceList(ctx, client.ServiceListOptions{Filters: s.inStack()})
	all := map[string]swarm.Service{}
	for _, service := range list.Items {
		all[service.Spec.Name] = service
	}
	return all, err
}

func (s *sender) prune(ctx context.Context) error {
	if !s.Prune {
		return nil
	}
	left, err := s.deployed(ctx)
	for _, service := range s.Services {
		delete(left, service.Name)
	}
	for _, name := range sorted(left) {
		if slices.Contains(s.Spared, name) {
			continue
		}
		s.say("Removing service %s", name)
		if _, err := s.api.ServiceRemove(ctx, left[name].ID, client.ServiceRemoveOptions{}); err != nil {
			return fmt.Errorf("failed to remove service %s: %w", name, err)
		}
	}
	return err
}

// sendNetworks creates the missing networks. A deploy never changes one that exists.
func (s *sender) sendNetworks(ctx context.Context) error {
	list, err := s.api.NetworkList(ctx, client.NetworkListOptions{Filters: s.inStack()})
	if err != nil {
		return err
	}
	own := map[string]Network{} // two keys may have one name
	for _, key := range sorted(s.Networks) {
		if n := s.Networks[key]; !n.External {
			own[n.Name] = n
		}
	}
	for _, name := range sorted(own) {
		if i := slices.IndexFunc(list.Items, func(n network.Summary) bool { return n.Name == name }); i >= 0 {
			s.compareOptions(own[name], list.Items[i].Options)
			continue
		}
		s.say("Creating network %s", name)
		created, err := s.api.NetworkCreate(ctx, name, own[name].NetworkCreateOptions)
		if err != nil {
			return fmt.Errorf("failed to create network %s: %w", name, err)
		}
		for _, warning := range created.Warning {
			s.warn("network %s: %s", name, warning)
		}
	}
	return nil
}

func (s *sender) compareOptions(n Network, existing map[string]string) {
	for _, option := range sorted(n.Options) {
		want := n.Options[option]
		if strings.HasPrefix(option, "mesh.") { // mesh.multicast is a switch
			want = label.StoredBool(want)
		}
		if option == "encrypted" && encrypted(n.Options) == encrypted(existing) {
			continue
		}
		if has, found := existing[option]; !found || has != want && has != n.Options[option] {
			s.warn("network %s exists without the option %q, and a deploy does not change it: use a network with another name",
				n.Name, option+"="+n.Options[option])
		}
	}
}

func (s *sender) sendObjects(ctx context.Context) error {
	for _, o := range slices.SortedFunc(maps.Keys(s.Objects), func(a, b Object) int { return cmp.Compare(a.String(), b.String()) }) {
		id, created, err := o.Put(ctx, s.api, s.Objects[o])
		switch {
		case err != nil && created:
			return fmt.Errorf("failed to create %s: %w", o, err)
		case err != nil:
			return fmt.Errorf("failed to update %s: %w", o, err)
		case created:
			s.say("Creating %s", o)
		case len(s.Objects[o].Data) == 0: // no error, because pipelines use empty files as placeholders
			s.warn("%s keeps its data, because the new content is empty", o)
		}
		s.ids[o] = id
	}
	return nil
}

func (s *sender) sendServices(ctx context.Context) error {
	for _, key := range sorted(s.Services) {
		if err := s.resolveFiles(ctx, s.Services[key].TaskTemplate.ContainerSpec); err != nil {
			return fmt.Errorf("service %s: %w", key, err)
		}
	}
	deployed, err := s.deployed(ctx)
	if err != nil {
		return err
	}
	for _, key := range sorted(s.Services) {
		service := s.Services[key]
		err := s.sendService(ctx, *service, deployed[service.Name])
		if errdefs.IsPermissionDenied(err) {
			s.refused = service.Name
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// resolveFiles sets the IDs in a container's references to secrets and configs.
func (s *sender) resolveFiles(ctx context.Context, c *swarm.ContainerSpec) (err error) {
	id := func(o Object) string {
		if s.ids[o] == "" && err == nil {
			s.ids[o], err = o.find(ctx, s.api)
		}
		return s.ids[o]
	}
	for _, ref := range c.Secrets {
		ref.SecretID = id(Object{Secret: true, Name: ref.SecretName})
	}
	for _, ref := range c.Configs {
		ref.ConfigID = id(Object{Name: ref.ConfigName})
		if ref.Runtime != nil {
			c.Privileges.CredentialSpec.Config = ref.ConfigID
		}
	}
	return err
}

// sendService creates a service, or updates old if that has an ID.
func (s *sender) sendService(ctx context.Context, service Service, old swarm.Service) (err error) {
	task, login := &service.TaskTemplate, ""
	task.ContainerSpec, task.Placement = new(*task.ContainerSpec), new(*task.Placement) // Docker's client writes to them
	if s.Login != nil {
		if login, err = s.Login(service.Labels[convert.LabelImage]); err != nil {
			return err
		}
	}
	if old.ID == "" {
		s.say("Creating service %s", service.Name)
		created, err := s.api.ServiceCreate(ctx, client.ServiceCreateOptions{
			Spec: service.ServiceSpec, EncodedRegistryAuth: login, QueryRegistry: s.Resolve != ResolveNever,
		})
		if err != nil {
			return fmt.Errorf("failed to create service %s: %w", service.Name, err)
		}
		s.record(ctx, created.ID, service, created.Warnings)
		return nil
	}
	inProject := label.InProject(task.ContainerSpec)
	if !inProject { // Docker says so of all services, and scripts expect it
		s.say("Updating service %s (id: %s)", service.Name, old.ID)
	}
	task.ForceUpdate = old.Spec.TaskTemplate.ForceUpdate
	if service.Recreate {
		task.ForceUpdate = stopped.Recreate(task.ForceUpdate)
	} else if service.Restart {
		task.ForceUpdate++
	}
	kept := s.Resolve != ResolveAlways && keepImage(service, old.Spec)
	updated, err := s.api.ServiceUpdate(ctx, old.ID, client.ServiceUpdateOptions{
		Spec: service.ServiceSpec, Version: old.Version, EncodedRegistryAuth: login, QueryRegistry: !kept && s.Resolve != ResolveNever,
	})
	if err != nil {
		return fmt.Errorf("failed to update service %s: %w", service.Name, err)
	}
	s.record(ctx, old.ID, service, updated.Warnings)
	switch stored := s.changes[len(s.changes)-1].Stored; {
	case !inProject:
	case stored == nil || !reflect.DeepEqual(stored.Spec, old.Spec):
		s.say("Updating service %s (id: %s)", service.Name, old.ID)
	case stored.JobStatus != nil && old.JobStatus != nil && stored.JobStatus.JobIteration != old.JobStatus.JobIteration:
		s.say("Running job %s again", service.Name)
	default:
		s.say("Service %s is up to date", service.Name)
	}
	return nil
}

func (s *sender) record(ctx context.Context, id string, sent Service, warnings []string) {
	s.changes = append(s.changes, rollout.Sent(ctx, s.api, id, sent.ServiceSpec, false))
	s.warnings = append(s.warnings, warnings...)
}

// keepImage gives a service the digest and the platforms that it has, and reports true, unless it is to get another image.
func keepImage(next Service, old swarm.ServiceSpec) bool {
	written, c, was := next.Labels[convert.LabelImage], next.TaskTemplate.ContainerSpec, old.TaskTemplate
	if written != old.Labels[convert.LabelImage] || c.Image != written && c.Image != was.ContainerSpec.Image {
		return false
	}
	c.Image = was.ContainerSpec.Image
	if was.Placement != nil {
		next.TaskTemplate.Placement.Platforms = was.Placement.Platforms
	}
	return true
}
