package builder

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	buildkit "github.com/moby/buildkit/client"
	"github.com/moby/buildkit/client/llb"
	"github.com/moby/buildkit/session/secrets/secretsprovider"
	"github.com/moby/buildkit/session/sshforward/sshprovider"
	"github.com/tonistiigi/fsutil"
)

// NetworkOption is the key in Image.Options for the network of RUN steps: host or none.
const NetworkOption = "force-network-mode"

// HostsOption is the key in Image.Options for extra hosts: NAME=ADDRESS, separated by commas.
const HostsOption = "add-hosts"

// Image describes one build.
type Image struct {
	// Tags are the names of the image in the engine.
	Tags []string
	// Context is the absolute path of a directory, or the URL of a Git repository or an archive.
	Context string
	// Contexts has further contexts by name. They may also be docker-image://NAME.
	Contexts map[string]string
	// Local has images in the engine that must not be pulled, by their names in the Dockerfile. It overrides Contexts.
	Local map[string]string
	// Dockerfile is an absolute path, or relative to Context. Inline is the text of a Dockerfile, and takes precedence.
	Dockerfile, Inline string
	// Options are those of BuildKit's Dockerfile frontend, such as "target" and "build-arg:NAME".
	Options      map[string]string
	Entitlements []string
	// Secrets has the data for RUN --mount=type=secret by ID.
	Secrets map[string][]byte
	// SSH has the key or socket for RUN --mount=type=ssh by ID. An empty path means the user's agent.
	SSH map[string]string
}

// writeInline moves an inline Dockerfile to a temporary file, and returns a function that removes it.
func (i *Image) writeInline() (remove func(), err error) {
	if i.Inline == "" {
		return func() {}, nil
	}
	dir, err := os.MkdirTemp("", "meshctl-build-")
	if err != nil {
		return nil, err
	}
	remove = func() { os.RemoveAll(dir) }
	i.Dockerfile = filepath.Join(dir, "Dockerfile")
	if err = os.WriteFile(i.Dockerfile, []byte(i.Inline), 0o600); err != nil {
		remove()
	}
	return remove, err
}

// request returns the build in BuildKit's terms.
func (i *Image) request() (buildkit.SolveOpt, error) {
	// BuildKit keeps the files of the last build with the same key, and compares only their sizes and times.
	host, _ := os.Hostname()
	r := buildkit.SolveOpt{
		SharedKey: fmt.Sprintf("%x", sha256.Sum256([]byte(host+"\x00"+i.Context))),
		Frontend:  "dockerfile.v0", FrontendAttrs: map[string]string{}, LocalMounts: map[string]fsutil.FS{}, AllowedEntitlements: i.Entitlements,
		FrontendInputs: map[string]llb.State{},
		Exports:        []buildkit.ExportEntry{{Type: "moby", Attrs: map[string]string{"name": strings.Join(i.Tags, ",")}}},
	}
	maps.Copy(r.FrontendAttrs, i.Options)
	for name, dir := range i.addSources(r.FrontendAttrs) {
		var err error
		if r.LocalMounts[name], err = fsutil.NewFS(dir); err != nil {
			return r, err
		}
	}
	var agents []sshprovider.AgentConfig
	for id, path := range i.SSH {
		agents = append(agents, sshprovider.AgentConfig{ID: id, Paths: []string{path}})
	}
	ssh, err := sshprovider.NewSSHAgentProvider(agents)
	r.Session = append(r.Session, ssh, secretsprovider.FromMap(i.Secrets))
	return r, err
}

// addSources tells the frontend where the contexts and the Dockerfile are. It returns the directories that BuildKit may read, by name.
func (i *Image) addSources(options map[string]string) map[string]string {
	dirs := map[string]string{}
	file := cmp.Or(i.Dockerfile, "Dockerfile")
	if filepath.IsAbs(i.Context) {
		dirs["context"] = i.Context
		if !filepath.IsAbs(file) {
			file = filepath.Join(i.Context, file)
		}
	} else {
		options["context"] = i.Context
	}
	if filepath.IsAbs(file) {
		dirs["dockerfile"], file = filepath.Split(file)
		options["dockerfilekey"] = "dockerfile"
	}
	options["filename"] = file
	for name, source := range i.Contexts {
		if filepath.IsAbs(source) {
			key := fmt.Sprintf("context-%x", name)
			dirs[key], source = source, "local:"+key
		}
		options["context:"+name] = source
		options["frontend.caps"] = "moby.buildkit.frontend.contexts+forward" // an old frontend would look for an image of that name
	}
	return dirs
}
