package volumes

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

// checkSegment returns an error if a name would change the route of a request.
func checkSegment(name string) error {
	if strings.Trim(name, ".") == "" || strings.Contains(name, "/") {
		return fmt.Errorf("%q is not the name of a volume", name)
	}
	return nil
}

// moveVolume moves a volume, and waits for that unless detach is set.
func moveVolume(ctx context.Context, dockerCLI command.Cli, name string, req volumesapi.MoveRequest, detach bool) error {
	if err := checkSegment(name); err != nil {
		return err
	}
	op, err := volumesapi.Move.For(name).Call(ctx, meshapi.New(dockerCLI.Client()), req)
	if err != nil {
		return err
	}
	if detach {
		_, err := fmt.Fprintln(dockerCLI.Out(), terminal.Printable(op.ID))
		return err
	}
	return printResult(ctx, dockerCLI, op.ID)
}

// waitForOperation follows the operation with an ID, or that on a volume.
func waitForOperation(ctx context.Context, dockerCLI command.Cli, ref string) error {
	if err := checkSegment(ref); err != nil {
		return err
	}
	op, err := volumesapi.InspectOperation.For(ref).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	return printResult(ctx, dockerCLI, op.ID)
}

func printResult(ctx context.Context, dockerCLI command.Cli, id string) error {
	op, err := Follow(ctx, dockerCLI, id)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "The %s of %s is done: %s, %s.\n", op.Action, strings.Join(op.Volumes, ", "), routeOf(op), detailsOf(op))
	return err
}

// cancelOperation gives up an operation, and waits until it has ended.
func cancelOperation(ctx context.Context, dockerCLI command.Cli, ref string) error {
	if err := checkSegment(ref); err != nil {
		return err
	}
	op, err := volumesapi.CancelOperation.For(ref).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	op, err = Follow(ctx, dockerCLI, op.ID)
	if !op.Failed() {
		return cmp.Or(err, fmt.Errorf("it was too late to cancel: the %s is done", op.Action))
	}
	fmt.Fprintf(dockerCLI.Out(), "The %s of %s has ended: %s.\n", op.Action, strings.Join(op.Volumes, ", "), op.Error)
	if op.Cause == "drain" || op.Cause == "constraint" {
		fmt.Fprintf(dockerCLI.Err(), "WARNING: The %s starts another move unless you undo it.\n", op.Cause)
	}
	return nil
}

// operationRow is an operation.
type operationRow struct {
	terminal.NoHeader
	ID, Action, Cause, Volumes, Service, Nodes, Phase, Created, Details string
}

// printOperations prints the operations on a volume, or all if name is empty.
func printOperations(ctx context.Context, dockerCLI command.Cli, name, format string) error {
	ops, err := volumesapi.ListOperations.Query(url.Values{"volume": {name}}).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	var rows []formatter.SubContext
	for _, op := range ops {
		rows = append(rows, &operationRow{
			ID: formatter.TruncateID(op.ID), Action: op.Action, Cause: op.Cause, Volumes: strings.Join(op.Volumes, ", "), Service: op.Service,
			Nodes: routeOf(op), Phase: op.Phase, Created: units.HumanDuration(time.Since(op.Created)) + " ago", Details: detailsOf(op),
		})
	}
	header := formatter.SubHeaderContext{
		"ID": "ID", "Action": "ACTION", "Cause": "CAUSE", "Volumes": "VOLUMES", "Service": "SERVICE", "Nodes": "NODES", "Phase": "PHASE",
		"Created": "CREATED", "Details": "DETAILS",
	}
	const table = "table {{.ID}}\t{{.Action}}\t{{.Volumes}}\t{{.Nodes}}\t{{.Phase}}\t{{.Created}}\t{{.Details}}"
	return terminal.WriteRows(dockerCLI.Out(), cmp.Or(format, formatter.TableFormatKey), table, header, rows)
}

func routeOf(op volumesapi.VolumeOp) string {
	if op.Action == "move" {
		return op.From + " to " + op.To
	}
	return cmp.Or(op.To, op.From)
}

// detailsOf returns the progress of an operation, or its result.
func detailsOf(op volumesapi.VolumeOp) string {
	switch {
	case !op.Ended() || op.Failed():
		return cmp.Or(op.Step, op.Error) + amountDone(op)
	case op.Held > 0:
		return fmt.Sprintf("%s, paused for %.1fs", ByteSize(op.Bytes), op.Held.Seconds())
	}
	return ByteSize(op.Bytes)
}
