package dockercmd

import (
	"errors"
	"fmt"
	"slices"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client/pkg/versions"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// versionDetails provides the server's version. Each method may open a connection, so they are
// called only if necessary.
type versionDetails interface {
	CurrentVersion() string
	ServerInfo() command.ServerInfo
}

// CheckSupported returns an error for commands and flags that the server's API version does not
// support. Docker's packages only contain the annotations. The check is part of its main program.
func CheckSupported(cmd *cobra.Command, server versionDetails) error {
	for c := cmd; c != nil; c = c.Parent() {
		want, ok := c.Annotations["version"]
		if ok && versions.LessThan(server.CurrentVersion(), want) {
			return fmt.Errorf("%s requires API version %s, but the API version of this node is %s", cmd.CommandPath(), want, server.CurrentVersion())
		}
	}
	var errs []error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			errs = append(errs, flagSupported(f, server))
		}
	})
	return errors.Join(errs...)
}

// anyVersion lists flags that meshd supports with any API version. It may negotiate an older
// version because of the engine.
var anyVersion = []string{"memory-swap", "memory-swappiness"}

func flagSupported(f *pflag.Flag, server versionDetails) error {
	if want := f.Annotations["version"]; len(want) == 1 && !slices.Contains(anyVersion, f.Name) && versions.LessThan(server.CurrentVersion(), want[0]) {
		return fmt.Errorf(`"--%s" requires API version %s, but the API version of this node is %s`, f.Name, want[0], server.CurrentVersion())
	}
	if want := f.Annotations["ostype"]; len(want) == 1 {
		if has := server.ServerInfo().OSType; has != "" && has != want[0] {
			return fmt.Errorf(`"--%s" is only for nodes that run %s; this one runs %s`, f.Name, want[0], has)
		}
	}
	return nil
}
