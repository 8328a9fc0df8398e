package compose

import (
	"context"
	"fmt"
	"net/url"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/containerd/errdefs"
	dockerloader "github.com/docker/cli/cli/compose/loader"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/report"
)

// Many repositories have their Compose file in a directory such as "docker", which then names the project. With Compose, two of them rarely
// meet on one machine. In a cluster, the second would replace the first and take its volumes.

// CheckOrigin returns an error if only its directory names a loaded project, and the stack with that name comes from another one.
func (o *Options) CheckOrigin(ctx context.Context, docker meshapi.Dialer) error {
	if !o.nameIsDerived() {
		return nil
	}
	own, name := o.origin(ctx), o.source.stack
	if own == "" {
		return nil
	}
	stored, err := report.GetOrigin.For(url.PathEscape(name)).Do(ctx, meshapi.New(docker))
	if errdefs.IsNotFound(err) { // the stack has no origin
		return nil
	}
	if err != nil || stored.Directory == own {
		return err
	}
	return fmt.Errorf(`the name %s is only that of this directory, and the stack %[1]s comes from %q, not from %q: `+
		`give this project a name of its own with "name:" in its file. If it is the same project, deploy it once with "-p %[1]s"`,
		name, stored.Directory, own)
}

// RecordOrigin tells the cluster where a loaded project comes from, if that is known.
func (o *Options) RecordOrigin(ctx context.Context, docker meshapi.Dialer) error {
	own := report.Origin{Directory: o.origin(ctx)}
	if own.Directory == "" {
		return nil
	}
	_, err := report.SetOrigin.For(url.PathEscape(o.source.stack)).Call(ctx, meshapi.New(docker), own)
	return err
}

func (o *Options) nameIsDerived() bool {
	return o.source != nil && o.ProjectName+o.source.env[consts.ComposeProjectName] == "" &&
		!slices.ContainsFunc(o.source.texts, func(file *composeText) bool {
			config, _ := dockerloader.ParseYAML(file.text) // the loader reports errors
			return config["name"] != nil
		})
}

// origin returns store.Origin.Directory, or "" if git knows no remote repository for the project.
func (o *Options) origin(ctx context.Context) string {
	git := func(args ...string) string {
		out, _ := exec.CommandContext(ctx, "git", append([]string{"-C", o.source.dir}, args...)...).Output()
		return strings.TrimSpace(string(out))
	}
	repository := repositoryPath(git("config", "--get", "remote.origin.url"))
	if repository == "" {
		return ""
	}
	return path.Join(repository, git("rev-parse", "--show-prefix"))
}

// server matches what precedes the path in the address of a repository. It may have a password, and differs between ssh and https.
var server = regexp.MustCompile(`^(\w[\w+]*://[^/]*|[^/]*:)`)

func repositoryPath(address string) string {
	return strings.ToLower(strings.TrimSuffix(strings.Trim(server.ReplaceAllString(address, ""), "/"), ".git"))
}
