package compose

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/cmd/meshctl/builder"
)

// convertBuild returns the build that a service describes, without the name of its image.
func (r *stackConfig) convertBuild(p *types.Project, s types.ServiceConfig) (builder.Image, error) {
	b := s.Build
	image := builder.Image{
		Tags: b.Tags, Context: cmp.Or(b.Context, r.source.dir), Contexts: b.AdditionalContexts.Clone(), Dockerfile: b.Dockerfile, Inline: b.DockerfileInline,
		Options: buildOptions(s), Entitlements: slices.Clone(b.Entitlements), Secrets: map[string][]byte{}, SSH: map[string]string{},
	}
	switch b.Network {
	case "", "default":
	case "host":
		image.Entitlements = append(image.Entitlements, "network.host")
		fallthrough
	case "none":
		image.Options[builder.NetworkOption] = b.Network
	default:
		return image, fmt.Errorf("services.%s.build.network: %q is not one of default, host, none", s.Name, b.Network)
	}
	if b.Privileged {
		image.Entitlements = append(image.Entitlements, "security.insecure")
	}
	for _, key := range b.SSH {
		image.SSH[key.ID] = key.Path
	}
	for i, ref := range b.Secrets {
		data, err := r.buildSecret(ref.Source, p.Secrets[ref.Source])
		if err != nil {
			return image, fmt.Errorf("services.%s.build.secrets.%d: %w", s.Name, i, err)
		}
		image.Secrets[cmp.Or(ref.Target, ref.Source)] = data
	}
	for key, set := range map[string]bool{
		"cache_from": len(b.CacheFrom) > 0, "cache_to": len(b.CacheTo) > 0, "isolation": b.Isolation != "", "provenance": b.Provenance != "", "sbom": b.SBOM != "",
	} {
		if set {
			r.ignore(s.Name, "build."+key)
		}
	}
	return image, nil
}

// buildOptions returns the options for the Dockerfile frontend.
func buildOptions(s types.ServiceConfig) map[string]string {
	b := s.Build
	var ulimits []string
	for name, u := range b.Ulimits {
		ulimits = append(ulimits, fmt.Sprintf("%s=%d:%d", name, cmp.Or(u.Single, u.Soft), cmp.Or(u.Single, u.Hard)))
	}
	options := map[string]string{}
	for key, values := range map[string][]string{
		"target": {b.Target}, "platform": {cmp.Or(strings.Join(b.Platforms, ","), s.Platform)},
		builder.HostsOption: b.ExtraHosts.AsList("="), "ulimit": ulimits, "no-cache": b.NoCacheFilter,
	} {
		if value := strings.Join(slices.Sorted(slices.Values(values)), ","); value != "" {
			options[key] = value
		}
	}
	if b.NoCache {
		options["no-cache"] = "" // all stages
	}
	if options["image-resolve-mode"] = "local"; b.Pull {
		options["image-resolve-mode"] = "pull"
	}
	if b.ShmSize > 0 {
		options["shm-size"] = strconv.FormatInt(int64(b.ShmSize), 10)
	}
	for name, value := range b.Args.Resolve(os.LookupEnv).ToMapping() {
		options["build-arg:"+name] = value
	}
	for name, value := range b.Labels {
		options["label:"+name] = value
	}
	return options
}

func (r *stackConfig) buildSecret(name string, secret types.SecretConfig) ([]byte, error) {
	switch {
	case secret.Environment != "":
		return []byte(r.source.env[secret.Environment]), nil // loading has checked that it is set
	case secret.File != "":
		return r.source.readNamed(secret.File)
	}
	return nil, fmt.Errorf("there is no secret %q with file or environment below secrets", name)
}

// removeBuildSecrets keeps secrets that only builds use out of the cluster.
func (r *stackConfig) removeBuildSecrets(p *types.Project) {
	var ofBuilds, ofTasks []types.ServiceSecretConfig
	for _, s := range p.Services {
		if ofTasks = append(ofTasks, s.Secrets...); s.Build != nil {
			ofBuilds = append(ofBuilds, s.Build.Secrets...)
		}
	}
	for _, ref := range ofBuilds {
		if !slices.ContainsFunc(ofTasks, func(used types.ServiceSecretConfig) bool { return used.Source == ref.Source }) {
			delete(mapAt(r.config, "secrets"), ref.Source)
		}
	}
}
