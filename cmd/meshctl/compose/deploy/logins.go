package deploy

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// loginTimeout keeps a registry that is down from delaying a deploy for long.
const loginTimeout = 20 * time.Second

// login returns the user's registry login for an image, or "" without credentials.
func (d *projectDeploy) login(image string) (string, error) {
	header, err := command.RetrieveAuthTokenFromImage(d.cli.ConfigFile(), image)
	if a, _ := authconfig.Decode(header); cmp.Or(a.Username, a.Password, a.Auth, a.IdentityToken, a.RegistryToken) == "" {
		return "", err
	}
	return header, err
}

// storedLogin returns the login that the cluster gets with an image: none, unless the user asks for that or the registry needs it.
// Without one, a service keeps the login that it has.
func (d *projectDeploy) storedLogin(ctx context.Context, image string) (string, error) {
	if header, known := d.logins[image]; known {
		return header, nil
	}
	header, err := d.login(image)
	if err != nil || header == "" {
		return "", err
	}
	why := "as --with-registry-auth asks"
	if !d.WithRegistryAuth {
		why = "because its registry needs one"
		if !d.needsLogin(ctx, image, header) {
			header = ""
		}
	}
	if header != "" {
		name, _, _ := strings.Cut(image, "@")
		fmt.Fprintf(d.cli.Err(), "Note: the cluster stores your login for %s, %s.\n", terminal.Printable(name), why)
	}
	if d.logins == nil {
		d.logins = map[string]string{}
	}
	d.logins[image] = header
	return header, nil
}

// needsLogin reports whether a registry shows an image only with a login. It asks by digest, since the manager may replace a tag.
func (d *projectDeploy) needsLogin(ctx context.Context, image, header string) bool {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	for name, chosen := range d.Images {
		shown := func(auth string) bool {
			found, _ := d.cli.Client().DistributionInspect(ctx, chosen.Ref, client.DistributionInspectOptions{EncodedRegistryAuth: auth})
			return found.Descriptor.MediaType != "" // the manager's own images have none
		}
		pulled := strings.Contains(chosen.Ref, "@") && d.pullPolicy(name) != types.PullPolicyNever
		if pulled && repositoryOf(chosen.Ref) == repositoryOf(image) {
			return !shown("") && shown(header)
		}
	}
	return false
}

func repositoryOf(image string) string {
	if named, err := reference.ParseNormalizedNamed(image); err == nil {
		return named.Name()
	}
	return image
}
