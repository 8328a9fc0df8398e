package compose

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// ConfigOptions says what Config returns.
type ConfigOptions struct {
	Services []string
	// List is "services", "volumes", "networks", "images" or "profiles", or empty for the whole project.
	List string
	// Format is "yaml" or "json".
	Format        string
	NoInterpolate bool
}

// Config returns the output of `docker compose config`.
func (o *Options) Config(ctx context.Context, c ConfigOptions) (string, error) {
	if c.Format != "yaml" && c.Format != "json" {
		return "", fmt.Errorf("--format: %q is not one of yaml, json", c.Format)
	}
	if c.NoInterpolate {
		model, err := o.rawModel(ctx)
		if err != nil {
			return "", err
		}
		return render(model, c.Format, false)
	}
	p, err := o.Load(ctx, c.Services...)
	if err == nil {
		p, err = p.WithSelectedServices(c.Services)
	}
	if err != nil {
		return "", err
	}
	if p = p.WithoutUnnecessaryResources(); c.List == "" {
		return render(p, c.Format, true)
	}
	var out strings.Builder
	for _, name := range slices.Compact(slices.Sorted(slices.Values(o.lists(p)[c.List]))) {
		fmt.Fprintln(&out, terminal.Printable(name))
	}
	return out.String(), nil
}

// rawModel returns the merged files with their variables, which do not fit the types of a project.
func (o *Options) rawModel(ctx context.Context) (_ map[string]any, err error) {
	if err := o.read(); err != nil {
		return nil, err
	}
	defer catchWrongType(o.source.names[0], &err)
	model, err := loader.LoadModelWithContext(ctx, o.source.details(), o.configure, func(l *loader.Options) { l.SkipInterpolation = true })
	return model, o.source.addLocation(err)
}

func (o *Options) lists(p *types.Project) map[string][]string {
	all := map[string][]string{"services": p.ServiceNames(), "volumes": p.VolumeNames(), "networks": p.NetworkNames(), "profiles": p.AllServices().GetProfiles()}
	for name, s := range p.Services {
		all["images"] = append(all["images"], cmp.Or(s.Image, specs.DefaultImage(p.Name, name)))
	}
	return all
}

func render(project any, format string, escaped bool) (string, error) {
	if format == "yaml" {
		return readableYAML(project, escaped)
	}
	values, err := toMap(project)
	if err != nil {
		return "", err
	}
	if escaped {
		escape(values)
	}
	text, err := json.MarshalIndent(values, "", "  ")
	return string(text) + "\n", err
}
