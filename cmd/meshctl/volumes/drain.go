package volumes

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/meshd/report"
)

// warningTimeout limits the requests for a warning. A node must be able to leave a swarm that does not respond.
const warningTimeout = 3 * time.Second

// drainNode drains a node. With wait, it returns when nothing more will leave the node, or after timeout unless that is zero.
func drainNode(ctx context.Context, dockerCLI command.Cli, ref string, wait bool, timeout time.Duration) error {
	id, err := setDrained(ctx, dockerCLI.Client(), ref)
	if err != nil {
		return err
	}
	if !wait {
		_, err := fmt.Fprintln(dockerCLI.Out(), terminal.Printable(ref))
		return err
	}
	left, err := awaitDrain(ctx, dockerCLI, id, timeout)
	if err != nil {
		fmt.Fprintln(dockerCLI.Err(), "The drain goes on without this command. To end it, set the node's availability to active.")
		return err
	}
	if err := printRemains(dockerCLI, left.Items); err != nil {
		return err
	}
	switch host := terminal.Printable(left.Hostname); {
	case !left.Drained:
		return fmt.Errorf("the availability of node %s is not drain any more", host)
	case slices.ContainsFunc(left.Items, leaving):
		return fmt.Errorf("node %s is not empty after %v; the drain goes on", host, timeout)
	case slices.ContainsFunc(left.Items, func(r report.Remnant) bool { return r.Kind == report.RemnantAddress }):
		return fmt.Errorf("node %s still has a floating address", host)
	case slices.ContainsFunc(left.Items, report.Remnant.IsNeeded):
		return fmt.Errorf("not all tasks and volumes of node %s have moved successfully", host)
	case len(left.Items) > 0:
		_, err = fmt.Fprintf(dockerCLI.Out(), "Node %s is drained. What is listed above stays there.\n", host)
	default:
		_, err = fmt.Fprintf(dockerCLI.Out(), "Node %s is empty.\n", host)
	}
	return err
}

func setDrained(ctx context.Context, api client.APIClient, ref string) (id string, err error) {
	const attempts = 5
	for range attempts {
		var found client.NodeInspectResult
		if found, err = api.NodeInspect(ctx, ref, client.NodeInspectOptions{}); err != nil {
			break
		}
		n := found.Node
		id, n.Spec.Availability = n.ID, swarm.NodeAvailabilityDrain
		if _, err = api.NodeUpdate(ctx, id, client.NodeUpdateOptions{Version: n.Version, Spec: n.Spec}); err == nil || !strings.Contains(err.Error(), "out of sequence") {
			break
		}
	}
	return id, err
}

func leaving(r report.Remnant) bool { return r.Leaving }

func isMount(r report.Remnant) bool {
	return r.Kind == report.RemnantBind || r.Kind == report.RemnantAnonymous
}

// awaitDrain prints what is leaving a node, and returns what is left in the end.
func awaitDrain(ctx context.Context, dockerCLI command.Cli, id string, timeout time.Duration) (report.Remains, error) {
	api := meshapi.NewLasting(dockerCLI.Client())
	defer api.Close()
	if timeout > 0 { // also if no manager responds
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout+logInterval)
		defer cancel()
	}
	printed := map[report.Remnant]bool{}
	var mounts []report.Remnant
	for began := time.Now(); ; {
		left, err := poll(ctx, api, volumesapi.Remains.For(id).Query(url.Values{"containers": {"1"}}))
		for _, r := range mounts { // the manager forgets a mount with the last task that had it
			if !slices.ContainsFunc(left.Items, func(now report.Remnant) bool { return now.Kind == r.Kind && now.Name == r.Name }) {
				left.Items = append(left.Items, r)
			}
		}
		mounts = slices.DeleteFunc(slices.Clone(left.Items), func(r report.Remnant) bool { return !isMount(r) })
		if err != nil || !left.Drained || !slices.ContainsFunc(left.Items, leaving) || timeout > 0 && time.Since(began) >= timeout {
			return left, err
		}
		for _, r := range left.Items {
			if r.Leaving && !printed[r] {
				printed[r] = true
				fmt.Fprintln(dockerCLI.Err(), terminal.Printable(r.Kind+" "+r.Name+": "+r.Reason))
			}
		}
		tick.Sleep(ctx, pollPause)
	}
}

type remnantRow struct {
	terminal.NoHeader
	Kind, Name, Reason string
}

func printRemains(dockerCLI command.Cli, items []report.Remnant) error {
	if len(items) == 0 {
		return nil
	}
	var rows []formatter.SubContext
	for _, r := range items {
		rows = append(rows, &remnantRow{Kind: r.Kind, Name: r.Name, Reason: r.Reason})
	}
	header := formatter.SubHeaderContext{"Kind": "LEFT", "Name": "NAME", "Reason": "REASON"}
	return terminal.WriteRows(dockerCLI.Out(), formatter.TableFormatKey, "table {{.Kind}}\t{{.Name}}\t{{.Reason}}", header, rows)
}

// warnOfRemoval names the data of services on nodes that are about to be removed. It reports whether a manager has answered.
func warnOfRemoval(ctx context.Context, dockerCLI command.Cli, nodes []string) (answered bool) {
	ctx, cancel := context.WithTimeout(ctx, warningTimeout)
	defer cancel()
	api := meshapi.NewLasting(dockerCLI.Client())
	defer api.Close()
	for _, ref := range nodes {
		left, err := volumesapi.Remains.For(ref).Do(ctx, api)
		answered = err == nil
		var names []string
		for _, r := range left.Items {
			if r.Kind == report.RemnantVolume && !r.Spare {
				names = append(names, r.Name)
			}
		}
		warnOfData(dockerCLI, left.Hostname, names)
	}
	return answered
}

// warnOfLeaving does the same for the daemon's own node. A worker knows only which volumes the containers of its tasks have.
func warnOfLeaving(ctx context.Context, dockerCLI command.Cli) {
	ctx, cancel := context.WithTimeout(ctx, warningTimeout)
	defer cancel()
	self, err := dockerCLI.Client().Info(ctx, client.InfoOptions{})
	id := self.Info.Swarm.NodeID
	if err != nil || id == "" || warnOfRemoval(ctx, dockerCLI, []string{id}) {
		return
	}
	tasks, _ := dockerCLI.Client().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("label", "com.docker.swarm.node.id="+id)})
	existing, _ := dockerCLI.Client().VolumeList(ctx, client.VolumeListOptions{}) // a warning must not fail the command
	written := map[string]bool{}
	for _, c := range tasks.Items {
		for _, m := range c.Mounts {
			written[m.Name] = written[m.Name] || m.Type == mount.TypeVolume && m.RW
		}
	}
	var names []string
	for _, v := range existing.Items {
		if written[v.Name] && v.Driver == "local" {
			names = append(names, v.Name)
		}
	}
	warnOfData(dockerCLI, self.Info.Name, names)
}

func warnOfData(dockerCLI command.Cli, host string, names []string) {
	if slices.Sort(names); len(names) > 0 {
		fmt.Fprintln(dockerCLI.Err(), terminal.Printable(fmt.Sprintf("WARNING: Node %s has data of services, which stays on its disk: %s. "+
			"Keep the disk until you have moved or restored these volumes.", host, strings.Join(names, ", "))))
	}
}
