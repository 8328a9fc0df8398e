package runner

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshd/meshd/orchestrator/images"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/support/need"
)

const baseSize = 1 << 20

// imageNode is an engine whose images others can fetch.
type imageNode struct {
	*client.Client
	store *transfer.Store
	// corrupt changes a byte of each layer that is sent. saves counts exports by the engine. hidden hides its files.
	corrupt, hidden bool
	saves           int
	server          *images.Server
}

// newImageNode starts an engine that a target of make has unpacked.
func newImageNode(t *testing.T, target string) *imageNode {
	dir := need.Tool(t, target)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	n := &imageNode{Client: newEmptyEngine(t).api}
	n.store = transfer.New(transfer.Config{Engine: func() transfer.Engine { return n }, Dir: t.TempDir()})
	n.server = images.NewServer(n.store, func(*http.Request, string) error { return nil })
	t.Cleanup(n.server.Close)
	return n
}

func (n *imageNode) ImageSave(ctx context.Context, names []string, o ...client.ImageSaveOption) (client.ImageSaveResult, error) {
	n.saves++
	return n.Client.ImageSave(ctx, names, o...)
}

func (n *imageNode) Info(ctx context.Context, o client.InfoOptions) (client.SystemInfoResult, error) {
	res, err := n.Client.Info(ctx, o)
	if n.hidden {
		res.Info.DockerRootDir, res.Info.Containerd = "/nowhere/docker", nil
	}
	return res, err
}

func (n *imageNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	n.server.ServeHTTP(w, r)
	if n.corrupt && strings.Contains(r.URL.Path, "/layers/") {
		w.Body.Bytes()[w.Body.Len()/2]++
	}
	return w.Result(), nil
}

func tarOf(files map[string]string) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, data := range files {
		w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(data))})
		io.WriteString(w, data)
	}
	w.Close()
	return archive.Bytes()
}

// importLayer does what "docker import" does.
func (n *imageNode) importLayer(t *testing.T, layer []byte) {
	t.Helper()
	source := client.ImageImportSource{Source: bytes.NewReader(layer), SourceName: "-"}
	res, err := n.ImageImport(t.Context(), source, "imported", client.ImageImportOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer res.Close()
	if said, _ := io.ReadAll(res); bytes.Contains(said, []byte("error")) {
		t.Fatalf("%s", said)
	}
}

// pullLayer pulls an image with one layer, and returns its pinned name. The registry compresses differently from the engine.
func (n *imageNode) pullLayer(t *testing.T, layer []byte) string {
	t.Helper()
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.NoCompression)
	w.Write(layer)
	w.Close()
	config := fmt.Appendf(nil, `{"os": "linux", "architecture": %q, "config": {}, "rootfs": {"type": "layers", "diff_ids": [%q]}}`,
		runtime.GOARCH, digest.FromBytes(layer))
	entry := func(mediaType string, data []byte) string {
		return fmt.Sprintf(`{"mediaType": %q, "digest": %q, "size": %d}`, mediaType, digest.FromBytes(data), len(data))
	}
	manifest := fmt.Appendf(nil, `{"schemaVersion": 2, "mediaType": %q, "config": %s, "layers": [%s]}`,
		oci.MediaTypeImageManifest, entry(oci.MediaTypeImageConfig, config), entry(oci.MediaTypeImageLayerGzip, packed.Bytes()))
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", oci.MediaTypeImageManifest) // engines read it only for manifests
		for _, data := range [][]byte{manifest, config, packed.Bytes()} {
			if strings.HasSuffix(r.URL.Path, digest.FromBytes(data).String()) {
				http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
			}
		}
	}))
	defer registry.Close()
	image := registry.Listener.Addr().String() + "/app@" + digest.FromBytes(manifest).String()
	pulling, err := n.ImagePull(t.Context(), image, client.ImagePullOptions{})
	if err == nil {
		err = pulling.Wait(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return image
}

// build builds app:latest with two layers, and returns its pinned name.
func (n *imageNode) build(t *testing.T, base []byte, version string) string {
	t.Helper()
	source := tarOf(map[string]string{"Dockerfile": "FROM scratch\nCOPY base /\nCOPY version /", "base": string(base), "version": version})
	res, err := n.ImageBuild(t.Context(), bytes.NewReader(source), client.ImageBuildOptions{Tags: []string{"app"}, Remove: true})
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	log, _ := io.ReadAll(res.Body)
	built, err := n.ImageInspect(t.Context(), "app")
	if err != nil {
		t.Fatalf("%v\n%s", err, log)
	}
	image := "app:latest@" + built.ID
	if err := n.store.Keep(t.Context(), image); err != nil {
		t.Fatal(err)
	}
	return image
}

func (n *imageNode) fetch(t *testing.T, image string, from *imageNode) (received int64, err error) {
	f := images.Fetcher{Store: n.store, Transport: from, Logger: slog.New(slog.DiscardHandler)}
	err = f.Fetch(t.Context(), image, protocol.ImageSource{NodeID: "node"}, func(p images.Progress) { received = p.Received })
	return received, err
}

// mustFetch also checks the version in a container of the image.
func (n *imageNode) mustFetch(t *testing.T, image, version string, from *imageNode) int64 {
	t.Helper()
	received, err := n.fetch(t, image, from)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.store.Keep(t.Context(), image); err != nil {
		t.Fatal(err)
	}
	name, _ := n.store.Find(t.Context(), image)
	c, err := n.ContainerCreate(t.Context(), client.ContainerCreateOptions{Config: &container.Config{Image: name, Cmd: []string{"/none"}}})
	if err != nil {
		t.Fatal(err)
	}
	file, err := n.CopyFromContainer(t.Context(), c.ID, client.CopyFromContainerOptions{SourcePath: "/version"})
	if err != nil {
		t.Fatal(err)
	}
	defer file.Content.Close()
	if data, _ := io.ReadAll(file.Content); !bytes.Contains(data, []byte(version)) {
		t.Fatalf("the container lacks the version %s", version)
	}
	return received
}

func randomBase() []byte {
	base := make([]byte, baseSize)
	rand.Read(base)
	return base
}

func TestImagesTravelBetweenStores(t *testing.T) {
	classic1, classic2 := newImageNode(t, "old-engine"), newImageNode(t, "old-engine")
	containerd1, containerd2 := newImageNode(t, "engine"), newImageNode(t, "engine")

	for name, path := range map[string][]*imageNode{
		"from classic":    {classic1, containerd1, containerd2, classic2},
		"through classic": {containerd1, classic1, classic2, containerd2},
	} {
		t.Run(name, func(t *testing.T) {
			base := randomBase()
			for round, version := range []string{name + " 1", name + " 2"} {
				image := path[0].build(t, base, version)
				for i, n := range path[1:] {
					if got := n.mustFetch(t, image, version, path[i]); (got > baseSize) != (round == 0) {
						t.Errorf("%s, hop %d: %d bytes; want the base to travel only the first time", version, i+1, got)
					}
				}
			}
			if saves := containerd1.saves + containerd2.saves; saves > 0 {
				t.Errorf("%d exports, want layers from containerd's files", saves)
			}
		})
	}

	t.Run("two images at once", func(t *testing.T) {
		f := images.Fetcher{Store: containerd2.store, Transport: containerd1, Logger: slog.New(slog.DiscardHandler)}
		base := randomBase()
		var received [2]int64
		var wg sync.WaitGroup
		for i, image := range []string{containerd1.build(t, base, "one"), containerd1.build(t, base, "two")} {
			wg.Go(func() {
				err := f.Fetch(t.Context(), image, protocol.ImageSource{NodeID: "node"}, func(p images.Progress) { received[i] = p.Received })
				if name, _ := f.Store.Find(t.Context(), image); err != nil || name != image {
					t.Errorf("the engine has %q, want the original digest: %v", name, err)
				}
			})
		}
		if wg.Wait(); (received[0]+received[1])/baseSize != 1 {
			t.Errorf("%d bytes have travelled, want the base once", received)
		}
	})

	t.Run("variants of amd64", func(t *testing.T) { testVariantsTravel(t, containerd1, containerd2, classic2) })

	t.Run("layer from docker import", func(t *testing.T) {
		for _, path := range [][]*imageNode{{containerd1, containerd2, classic2}, {classic1, containerd2, classic2}} {
			version := rand.Text()
			layer := tarOf(map[string]string{"version": version})
			for _, n := range path {
				n.importLayer(t, layer)
			}
			image := path[0].pullLayer(t, layer)
			if err := path[0].store.Keep(t.Context(), image); err != nil {
				t.Errorf("the node does not count as a copy: %v", err)
			}
			for i, n := range path[1:] {
				n.mustFetch(t, image, version, path[i])
			}
		}
	})

	t.Run("disk of the images", func(t *testing.T) {
		for n, want := range map[*imageNode]string{classic1: "", containerd1: "io.containerd."} {
			res, _ := n.Info(t.Context(), client.InfoOptions{})
			root := res.Info.DockerRootDir
			if want != "" { // as after a move, which has left containerd's old directory behind
				res.Info.DockerRootDir = t.TempDir()
				os.MkdirAll(res.Info.DockerRootDir+"/containerd/daemon/io.containerd.content.v1.content", 0o700)
			}
			for _, dir := range transfer.Dirs(res.Info) {
				if _, err := os.Stat(dir); err != nil || !strings.HasPrefix(dir, root) || !strings.Contains(dir, want) {
					t.Errorf("images are in %s, want %q below %s: %v", dir, want, root, err)
				}
			}
		}
	})

	t.Run("one platform of an index", func(t *testing.T) {
		e, err := containerd1.store.Export(t.Context(), containerd1.build(t, nil, "indexed"), transfer.Platform())
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		entry := func(manifest []byte, os, architecture string) string {
			return fmt.Sprintf(`{"mediaType": %q, "digest": %q, "size": %d, "platform": {"os": %q, "architecture": %q}}`,
				oci.MediaTypeImageManifest, digest.FromBytes(manifest), len(manifest), os, architecture)
		}
		index := fmt.Appendf(nil, `{"schemaVersion": 2, "manifests": [%s, %s, %s]}`, entry([]byte("foreign"), "linux", "s390x"),
			entry(e.Offer.Documents[0], "linux", runtime.GOARCH), entry([]byte("attestation"), "unknown", "unknown"))
		e.Offer.Documents = append(e.Offer.Documents, index)
		image := "indexed@" + digest.FromBytes(index).String()
		if err := containerd1.store.Import(t.Context(), image, e.Offer, nil, nil); err != nil {
			t.Fatal(err)
		}
		containerd2.mustFetch(t, image, "indexed", containerd1)
		classic2.mustFetch(t, image, "indexed", containerd2)
	})

	t.Run("damaged copies", func(t *testing.T) {
		image := containerd1.build(t, randomBase(), "damaged")
		classic2.mustFetch(t, image, "damaged", containerd1)
		reinstalled := transfer.New(transfer.Config{Engine: func() transfer.Engine { return classic2 }, Dir: t.TempDir()})
		if err := reinstalled.Keep(t.Context(), image); !errdefs.IsNotFound(err) {
			t.Errorf("got %v, want an error for a copy without its manifest", err)
		}
		e, err := containerd1.store.Export(t.Context(), image, transfer.Platform())
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		layer, err := e.Open(e.Offer.Layers[0])
		if err != nil {
			t.Fatal(err)
		}
		defer layer.Close()
		os.Remove(layer.(*os.File).Name())
		if err := containerd1.store.Keep(t.Context(), image); !errdefs.IsNotFound(err) {
			t.Errorf("got %v, want an error for a copy without a layer", err)
		}
	})

	t.Run("corrupt layer, hidden files", func(t *testing.T) {
		from := containerd1
		from.hidden = true
		from.store.Reset()
		image := from.build(t, randomBase(), "genuine")
		for _, n := range []*imageNode{classic2, containerd2} {
			from.corrupt = true
			if _, err := n.fetch(t, image, from); !errors.Is(err, transfer.ErrCorrupt) {
				t.Errorf("got %v, want ErrCorrupt", err)
			}
			if name, err := n.store.Find(t.Context(), image); !errdefs.IsNotFound(err) {
				t.Errorf("the engine has %q: %v", name, err)
			}
			from.corrupt = false
			n.mustFetch(t, image, "genuine", from)
			if _, err := n.ImageInspect(t.Context(), "app:latest"); !errdefs.IsNotFound(err) {
				t.Errorf("the sender has set a tag: %v", err)
			}
		}
		if from.saves != 1 {
			t.Errorf("%d exports, want one for all receivers", from.saves)
		}
	})

	t.Run("lost layer", func(t *testing.T) {
		image := classic1.build(t, randomBase(), "lost")
		e, err := classic1.store.Export(t.Context(), image, transfer.Platform())
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		for _, n := range []*imageNode{classic2, containerd2} {
			err := n.store.Import(t.Context(), image, e.Offer, e.Offer.Layers[1:], func(b transfer.Blob) (io.ReadCloser, error) { return e.Open(b) })
			if _, found := n.store.Find(t.Context(), image); !errors.Is(err, transfer.ErrIncomplete) || found == nil {
				t.Errorf("got %v and %v, want ErrIncomplete and no image", err, found)
			}
		}
	})
}

// testVariantsTravel passes on images of which the first node has only one variant.
func testVariantsTravel(t *testing.T, path ...*imageNode) {
	if best := transfer.BestPlatform(); !strings.Contains(best, "amd64/") || strings.HasSuffix(best, "v1") {
		t.Skip("it needs a processor with amd64/v2")
	}
	for present, runs := range map[string]bool{"": true, "v2": true, "v9": false} {
		version := "variant " + present
		e, err := path[0].store.Export(t.Context(), path[0].build(t, nil, version), transfer.Platform())
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		var entries []string
		for _, variant := range []string{"v9", "", "v2", "v3"} {
			manifest := []byte("absent " + variant)
			if variant == present {
				manifest = e.Offer.Documents[0]
			}
			entries = append(entries, fmt.Sprintf(`{"mediaType": %q, "digest": %q, "size": %d, "platform": {"os": "linux", "architecture": "amd64", "variant": %q}}`,
				oci.MediaTypeImageManifest, digest.FromBytes(manifest), len(manifest), variant))
		}
		index := fmt.Appendf(nil, `{"schemaVersion": 2, "manifests": [%s]}`, strings.Join(entries, ","))
		e.Offer.Documents = append(e.Offer.Documents, index)
		image := "variants@" + digest.FromBytes(index).String()
		if err := path[0].store.Import(t.Context(), image, e.Offer, nil, nil); (err == nil) != runs {
			t.Fatalf("%s: got %v, want it accepted: %v", version, err, runs)
		}
		for i := 1; runs && i < len(path); i++ {
			saves := path[i-1].saves
			if path[i].mustFetch(t, image, version, path[i-1]); path[i-1].saves > saves {
				t.Errorf("%s: an export, want layers from containerd's files", version)
			}
		}
	}
}
