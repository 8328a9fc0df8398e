package diagnose

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// nodesAtOnce limits the requests for the parts of a bundle.
const nodesAtOnce = 16

// unsafeInName matches what a node could use to place a file outside of its folder.
var unsafeInName = regexp.MustCompile(`^\.|[^\w.-]`)

// Bundle writes the evidence for a bug report to a new file, and says what is missing.
func Bundle(ctx context.Context, out io.Writer, api meshapi.Client, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	zipped := gzip.NewWriter(f)
	a := archive{files: tar.NewWriter(zipped)}
	if err := cmp.Or(a.collect(ctx, api), ctx.Err(), a.files.Close(), zipped.Close(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	for _, line := range a.missing {
		fmt.Fprintln(out, "Missing from "+line)
	}
	fmt.Fprintf(out, "Wrote %s. It has names and addresses, but no secrets, values of variables or logs of tasks.\n", path)
	return nil
}

type archive struct {
	mu      sync.Mutex
	files   *tar.Writer
	missing []string
}

func (a *archive) collect(ctx context.Context, api meshapi.Client) error {
	cluster, err := report.GetBundle.Do(ctx, api)
	if err != nil {
		return err
	}
	var parts errgroup.Group
	parts.SetLimit(nodesAtOnce)
	parts.Go(func() error { return a.add("cluster/", "the cluster", cluster) })
	for id, hostname := range cluster.Nodes {
		parts.Go(func() error {
			part, err := report.GetBundle.Query(url.Values{"node": {id}}).Do(ctx, api)
			if err != nil {
				part.Missing = []string{fmt.Sprintf("everything (%v). Run this command there, too", err)}
			}
			return a.add("nodes/"+unsafeInName.ReplaceAllString(fmt.Sprintf("%.64s-%.12s", hostname, id), "_")+"/", "node "+hostname, part)
		})
	}
	if err := parts.Wait(); err != nil {
		return err
	}
	slices.Sort(a.missing)
	return a.write("missing.txt", []byte(strings.Join(append(a.missing, ""), "\n")))
}

func (a *archive) add(folder, source string, part report.Bundle) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, what := range part.Missing {
		a.missing = append(a.missing, terminal.Printable(source+": "+what))
	}
	for _, name := range slices.Sorted(maps.Keys(part.Files)) {
		err = cmp.Or(err, a.write(folder+unsafeInName.ReplaceAllString(name, "_"), part.Files[name]))
	}
	return err
}

func (a *archive) write(name string, data []byte) error {
	header := tar.Header{Name: "meshd-bundle/" + name, Mode: 0o600, Size: int64(len(data)), ModTime: time.Now().Truncate(time.Second)}
	if err := a.files.WriteHeader(&header); err != nil {
		return err
	}
	_, err := a.files.Write(data)
	return err
}
