package volumes

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

// announceDrain says how many members of each replicated database the drain of a node will leave. At a terminal, it asks before one
// loses its majority.
func announceDrain(ctx context.Context, dockerCLI command.Cli, node string) error {
	return announce(dockerCLI, "After the drain, ", membersAfter(ctx, dockerCLI, url.Values{"drain": {node}}))
}

// AnnounceScaling asks at a terminal before a database loses its majority. Scripts get the warning in the response to their change.
func AnnounceScaling(ctx context.Context, dockerCLI command.Cli, service, replicas string) error {
	if !attended(dockerCLI) {
		return nil
	}
	all := membersAfter(ctx, dockerCLI, url.Values{"service": {service}, "replicas": {replicas}})
	return announce(dockerCLI, "After this change, ", slices.DeleteFunc(all, func(m volumesapi.Members) bool { return m.Majority }))
}

// membersAfter returns nil if the manager does not respond, or refuses. The command itself reports a wrong name or number.
func membersAfter(ctx context.Context, dockerCLI command.Cli, change url.Values) []volumesapi.Members {
	ctx, cancel := context.WithTimeout(ctx, warningTimeout)
	defer cancel()
	all, _ := volumesapi.ListMembers.Query(change).Do(ctx, meshapi.New(dockerCLI.Client()))
	return all
}

func announce(dockerCLI command.Cli, when string, all []volumesapi.Members) error {
	harmful := false
	for _, m := range all {
		text := when + terminal.Printable(m.Says) + "."
		if !m.Majority {
			harmful, text = true, "WARNING: "+text
		}
		fmt.Fprintln(dockerCLI.Err(), text)
	}
	if harmful && attended(dockerCLI) {
		return terminal.Confirm(dockerCLI)
	}
	return nil
}

func attended(dockerCLI command.Cli) bool {
	return dockerCLI.In().IsTerminal() && dockerCLI.Out().IsTerminal()
}
