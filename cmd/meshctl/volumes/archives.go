package volumes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

// exportVolume writes a volume to a tar file. "-" is standard output.
func exportVolume(ctx context.Context, dockerCLI command.Cli, name, node, file string) error {
	if file == "-" && dockerCLI.Out().IsTerminal() {
		return errors.New("a tar file is not text for a terminal: name a file with --output, or redirect the output")
	}
	if slices.Contains([]string{".gz", ".tgz", ".zst", ".bz2", ".xz", ".zip"}, filepath.Ext(file)) {
		return errors.New("an export is not compressed: name a .tar file, or pipe the output through gzip or zstd")
	}
	query := url.Values{"node": {node}, "trailers": {"1"}}
	resp, err := postArchive(ctx, dockerCLI, volumesapi.Export.Query(query), name, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	err = terminal.WriteFile(dockerCLI.Out(), file, func(w io.Writer) error {
		if _, err := io.Copy(w, resp.Body); err != nil {
			return fmt.Errorf("the export is incomplete: %w", err)
		}
		if result := trailer(resp, volumesapi.ExportResult); result != volumesapi.ExportComplete {
			return fmt.Errorf("the export is incomplete: %s", cmp.Or(result, "its result is missing; does a proxy drop HTTP trailers?"))
		}
		return nil
	})
	if warning := trailer(resp, volumesapi.ExportWarning); warning != "" {
		fmt.Fprintf(dockerCLI.Err(), "Warning: %s.\n", warning)
	}
	return err
}

// postArchive sends the request for an export or an import of a volume.
func postArchive[In, Out any](
	ctx context.Context, dockerCLI command.Cli, e endpoint.Endpoint[In, Out], name string, body io.Reader,
) (*http.Response, error) {
	if strings.Trim(name, ".") == "" || strings.Contains(name, "/") { // it would change the route
		return nil, fmt.Errorf("invalid volume name %q", name)
	}
	return e.For(name).Open(ctx, meshapi.New(dockerCLI.Client()), body)
}

func trailer(resp *http.Response, name string) string {
	text, _ := url.QueryUnescape(resp.Trailer.Get(name)) // an invalid one counts as missing
	return terminal.Printable(text)
}

// importOptions contains the flags of volume import.
type importOptions struct {
	Node  string
	Strip uint8
	Yes   bool
}

// importVolume creates or replaces a volume with the content of a tar file. "-" is standard input.
func importVolume(ctx context.Context, dockerCLI command.Cli, name, file string, o importOptions) error {
	in, err := openArchive(dockerCLI, file)
	if err != nil {
		return err
	}
	defer in.Close()
	plan, err := confirmImport(ctx, dockerCLI, name, o)
	if err != nil {
		return err
	}
	query := url.Values{"node": {plan.NodeID}, "strip-components": {strconv.Itoa(int(o.Strip))}, "replace": {strconv.FormatBool(o.Yes || plan.Replaces != "")}}
	upload, err := postArchive(ctx, dockerCLI, volumesapi.Import.Query(query), name, in)
	if err != nil {
		return err
	}
	defer upload.Body.Close() // the file is sent while the response is open
	var op volumesapi.VolumeOp
	if err := json.NewDecoder(upload.Body).Decode(&op); err != nil {
		return err
	}
	if op, err = Follow(ctx, dockerCLI, op.ID); err != nil {
		return err
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Imported %s into volume %s on %s.\n", ByteSize(op.Bytes), name, op.To)
	return err
}

func openArchive(dockerCLI command.Cli, file string) (io.ReadCloser, error) {
	if file == "-" {
		if dockerCLI.In().IsTerminal() {
			return nil, errors.New("name a tar file, or pipe one into this command")
		}
		return io.NopCloser(dockerCLI.In()), nil
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return nil, fmt.Errorf(`%q is a directory: pipe "tar -C DIRECTORY -c ." into this command`, file)
	}
	return os.Open(file)
}

// confirmImport returns the plan of an import. It asks the user if that replaces a volume.
func confirmImport(ctx context.Context, dockerCLI command.Cli, name string, o importOptions) (volumesapi.ImportPlan, error) {
	dryRun := volumesapi.Import.Query(url.Values{"node": {o.Node}, "dry-run": {"1"}})
	plan, err := endpoint.Decode[volumesapi.ImportPlan](postArchive(ctx, dockerCLI, dryRun, name, nil))
	if err != nil {
		return plan, err
	}
	text := ReplacesDirectory(ctx, dockerCLI, name, plan.NodeID, plan.Hostname)
	switch {
	case text != "":
		text += " The former ones are kept in a new volume."
	case plan.Replaces != "":
		text = fmt.Sprintf("This replaces volume %s on %s, and keeps its data under another name.", name, plan.Replaces)
	default:
		return plan, nil
	}
	if len(plan.Restarts) > 0 {
		text += fmt.Sprintf(" Tasks of %s restart on %s.", strings.Join(plan.Restarts, ", "), plan.Hostname)
	}
	fmt.Fprintln(dockerCLI.Out(), terminal.Printable(text))
	if plan.Warning != "" {
		fmt.Fprintln(dockerCLI.Err(), "Warning: "+terminal.Printable(plan.Warning))
	}
	if o.Yes {
		return plan, nil
	}
	return plan, terminal.Confirm(dockerCLI)
}
