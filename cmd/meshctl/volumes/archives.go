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

	"github.com/meshd/meshd/cmd/meshctl/backups"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// Export writes a volume to a tar file. "-" is standard output.
func Export(ctx context.Context, dockerCLI command.Cli, name, node, file string) error {
	if file == "-" && dockerCLI.Out().IsTerminal() {
		return errors.New("a tar file is not text for a terminal: name a file with --output, or redirect the output")
	}
	if slices.Contains([]string{".gz", ".tgz", ".zst", ".bz2", ".xz", ".zip"}, filepath.Ext(file)) {
		return errors.New("an export is not compressed: name a .tar file, or pipe the output through gzip or zstd")
	}
	query := url.Values{"node": {node}, "trailers": {"1"}}
	resp, err := postArchive(ctx, dockerCLI, name, "export", query, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	err = backups.WriteFile(dockerCLI.Out(), file, func(w io.Writer) error {
		if _, err := io.Copy(w, resp.Body); err != nil {
			return fmt.Errorf("the export is incomplete: %w", err)
		}
		if result := trailer(resp, report.ExportResult); result != report.ExportComplete {
			return fmt.Errorf("the export is incomplete: %s", cmp.Or(result, "its result is missing; does a proxy drop HTTP trailers?"))
		}
		return nil
	})
	if warning := trailer(resp, report.ExportWarning); warning != "" {
		fmt.Fprintf(dockerCLI.Err(), "Warning: %s.\n", warning)
	}
	return err
}

// postArchive sends a request for an export or an import.
func postArchive(ctx context.Context, dockerCLI command.Cli, name, action string, query url.Values, body io.Reader) (*http.Response, error) {
	if strings.Trim(name, ".") == "" || strings.Contains(name, "/") { // it would change the route
		return nil, fmt.Errorf("invalid volume name %q", name)
	}
	resp, err := meshapi.New(dockerCLI.Client()).Open(ctx, http.MethodPost, "/mesh/volumes/"+name+"/"+action, query, body)
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func trailer(resp *http.Response, name string) string {
	text, _ := url.QueryUnescape(resp.Trailer.Get(name)) // an invalid one counts as missing
	return terminal.Printable(text)
}

// ImportOptions contains the flags of volume import.
type ImportOptions struct {
	Node  string
	Strip uint8
	Yes   bool
}

// Import creates or replaces a volume with the content of a tar file. "-" is standard input.
func Import(ctx context.Context, dockerCLI command.Cli, name, file string, o ImportOptions) error {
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
	upload, err := postArchive(ctx, dockerCLI, name, "import", query, in)
	if err != nil {
		return err
	}
	defer upload.Body.Close() // the file is sent while the response is open
	var op report.VolumeOp
	if err := json.NewDecoder(upload.Body).Decode(&op); err != nil {
		return err
	}
	if op, err = Follow(ctx, dockerCLI, op.ID); err != nil {
		return err
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Imported %s into volume %s on %s.\n", byteSize(op.Bytes), name, op.To)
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
func confirmImport(ctx context.Context, dockerCLI command.Cli, name string, o ImportOptions) (plan report.ImportPlan, _ error) {
	resp, err := postArchive(ctx, dockerCLI, name, "import", url.Values{"node": {o.Node}, "dry-run": {"1"}}, nil)
	if err != nil {
		return plan, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&plan); err != nil {
		return plan, err
	}
	text := replacesDirectory(ctx, dockerCLI, name, plan.NodeID, plan.Hostname)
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
