package importer

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/pkg/authconfig"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// showMissingCredentials names the services that will move without credentials for their registry. Docker's API shows neither a service's
// credentials nor whether it has any. auth is nil without --with-registry-auth.
func showMissingCredentials(out io.Writer, p Plan, auth func(image string) (string, error)) {
	byRegistry := map[string][]string{}
	for _, s := range p.Services {
		if s.Strategy != Beside && s.Strategy != StopFirst {
			continue
		}
		image := s.Spec.TaskTemplate.ContainerSpec.Image
		if named, err := reference.ParseNormalizedNamed(image); err == nil && (auth == nil || !hasCredentials(auth, image)) {
			registry := reference.Domain(named)
			byRegistry[registry] = append(byRegistry[registry], s.Name())
		}
	}
	if len(byRegistry) == 0 {
		return
	}
	fmt.Fprintln(out, "\nRegistry credentials cannot be read from the Docker swarm. These services will have none:")
	for _, registry := range slices.Sorted(maps.Keys(byRegistry)) {
		fmt.Fprintf(out, "  %s: %s\n", registry, terminal.Printable(strings.Join(byRegistry[registry], ", ")))
	}
	fmt.Fprintln(out, "A private image then starts only on nodes that already have it. Run \"meshctl login REGISTRY\", and import with --with-registry-auth.")
}

func hasCredentials(auth func(image string) (string, error), image string) bool {
	encoded, err := auth(image)
	if err != nil {
		return false
	}
	c, err := authconfig.Decode(encoded)
	return err == nil && c.Password+c.Auth+c.IdentityToken+c.RegistryToken != ""
}
