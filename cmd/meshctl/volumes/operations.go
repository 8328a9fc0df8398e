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
	"github.com/meshd/meshd/meshd/report"
)

// checkSegment returns an error if a name would change the route of a request.
func checkSegment(name string) error {
	if strings.Trim(name, ".") == "" || strings.Contains(name, "/") {
		return fmt.Errorf("%q is not the name of a volume", name)
	}
	return nil
}

// Move moves a volume, and waits for that unless detach is set.
func Move(ctx context.Context, dockerCLI command.Cli, name string, req report.MoveRequest, detach bool) error {
	if err := checkSegment(name); err != nil {
		return err
	}
	var op report.VolumeOp
	if err := meshapi.New(dockerCLI.Client()).Post(ctx, "/mesh/volumes/"+name+"/move", req, &op); err != nil {
		return err
	}
	if detach {
		_, err := fmt.Fprintln(dockerCLI.Out(), terminal.Printable(op.ID))
		return err
	}
	return printResult(ctx, dockerCLI, op.ID)
}

// Wait follows the operation with an ID, or that on a volume.
func Wait(ctx context.Context, dockerCLI command.Cli, ref string) error {
	if err := checkSegment(ref); err != nil {
		return err
	}
	var op report.VolumeOp
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.VolumeOpsPath+"/"+ref, nil, &op); err != nil {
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

// Cancel gives up an operation, and waits until it has ended.
func Cancel(ctx context.Context, dockerCLI command.Cli, ref string) error {
	if err := checkSegment(ref); err != nil {
		return err
	}
	var op report.VolumeOp
	if err := meshapi.New(dockerCLI.Client()).Post(ctx, report.VolumeOpsPath+"/"+ref+"/cancel", nil, &op); err != nil {
		return err
	}
	op, err := Follow(ctx, dockerCLI, op.ID)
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

// PrintOperations prints the operations on a volume, or all if name is empty.
func PrintOperations(ctx context.Context, dockerCLI command.Cli, name, format string) error {
	var ops []report.VolumeOp
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.VolumeOpsPath, url.Values{"volume": {name}}, &ops); err != nil {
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

func routeOf(op report.VolumeOp) string {
	if op.Action == "move" {
		return op.From + " to " + op.To
	}
	return cmp.Or(op.To, op.From)
}

// detailsOf returns the progress of an operation, or its result.
func detailsOf(op report.VolumeOp) string {
	switch {
	case !op.Ended() || op.Failed():
		return cmp.Or(op.Step, op.Error) + amountDone(op)
	case op.Held > 0:
		return fmt.Sprintf("%s, paused for %.1fs", byteSize(op.Bytes), op.Held.Seconds())
	}
	return byteSize(op.Bytes)
}
