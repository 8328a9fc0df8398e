package compose

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/cmd/meshctl/compose/builder"
	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
)

// convertSection returns the build that a service describes, without the name of its image.
func (b *stackBuild) convertSection(s types.ServiceConfig) (builder.Image, error) {
	section := s.Build
	image := builder.Image{
		Tags: section.Tags, Context: cmp.Or(section.Context, b.source.dir), Contexts: section.AdditionalContexts.Clone(),
		Dockerfile: section.Dockerfile, Inline: section.DockerfileInline,
		Options: buildOptions(s), Entitlements: slices.Clone(section.Entitlements), Secrets: map[string][]byte{}, SSH: map[string]string{},
	}
	switch section.Network {
	case "", "default":
	case "host":
		image.Entitlements = append(image.Entitlements, "network.host")
		fallthrough
	case "none":
		image.Options[builder.NetworkOption] = section.Network
	default:
		return image, fmt.Errorf("services.%s.build.network: %q is not one of default, host, none", s.Name, section.Network)
	}
	if section.Privileged {
		image.Entitlements = append(image.Entitlements, "security.insecure")
	}
	for _, key := range section.SSH {
		image.SSH[key.ID] = key.Path
	}
	for i, ref := range section.Secrets {
		data, err := b.source.buildSecret(ref.Source, b.project.Secrets[ref.Source])
		if err != nil {
			return image, fmt.Errorf("services.%s.build.secrets.%d: %w", s.Name, i, err)
		}
		image.Secrets[cmp.Or(ref.Target, ref.Source)] = data
	}
	for key, set := range map[string]bool{
		"cache_from": len(section.CacheFrom) > 0, "cache_to": len(section.CacheTo) > 0, "isolation": section.Isolation != "",
		"provenance": section.Provenance != "", "sbom": section.SBOM != "",
	} {
		if set {
			b.ignored = append(b.ignored, specs.ServiceKey(s.Name, "build."+key))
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

func (s *composeSource) buildSecret(name string, secret types.SecretConfig) ([]byte, error) {
	switch {
	case secret.Environment != "":
		return []byte(s.env[secret.Environment]), nil // loading has checked that it is set
	case secret.File != "":
		return s.readNamed(secret.File)
	}
	return nil, fmt.Errorf("there is no secret %q with file or environment below secrets", name)
}
