package builder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	control "github.com/moby/buildkit/api/services/control"
	buildkit "github.com/moby/buildkit/client"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/filesync"
	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/jsonstream"
	"github.com/tonistiigi/fsutil"
	"github.com/tonistiigi/fsutil/types"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
)

// solveRestricted builds with POST /build, whose options the manager can check. It closes steps, and writes the manager's notes to notes.
func (b *Builder) solveRestricted(ctx context.Context, request buildkit.SolveOpt, steps chan *buildkit.SolveStatus, notes io.Writer) (string, error) {
	defer close(steps)
	query, err := queryOf(request)
	if err != nil {
		return "", err
	}
	s, err := sessionOf(ctx, request)
	if err != nil {
		return "", err
	}
	defer s.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		if err := s.Run(ctx, b.dialSession); err != nil {
			cancel(err)
		}
	}()
	query.Set("session", s.ID())
	resp, err := meshapi.New(b.cli.Client()).Open(ctx, http.MethodPost, "/build", query, nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	return follow(resp.Body, steps, notes)
}

// queryOf returns the options of POST /build, or an error for what they cannot express.
func queryOf(request buildkit.SolveOpt) (url.Values, error) {
	refuse := func(what string) error {
		return fmt.Errorf(`%s needs the role admin; leave it out, or build on your own engine and use "meshctl image push"`, what)
	}
	if len(request.AllowedEntitlements) > 0 {
		return nil, refuse("the entitlement " + request.AllowedEntitlements[0])
	}
	query := url.Values{"version": {string(build.BuilderBuildKit)}, "remote": {"client-session"}, "t": strings.Split(request.Exports[0].Attrs["name"], ",")}
	renamed := map[string]string{"filename": "dockerfile", "target": "target", "platform": "platform", "shm-size": "shmsize", NetworkOption: "networkmode"}
	groups := map[string]map[string]string{"build-arg": {}, "label": {}}
	for key, value := range request.FrontendAttrs {
		switch group, name, _ := strings.Cut(key, ":"); {
		case groups[group] != nil:
			groups[group][name] = value
		case renamed[key] != "":
			query.Set(renamed[key], value)
		case key == HostsOption:
			query["extrahosts"] = strings.Split(strings.ReplaceAll(value, "=", ":"), ",")
		case key == "no-cache": // also for a list of stages
			query.Set("nocache", "1")
		case key == "image-resolve-mode":
			query.Set("pull", fmt.Sprint(value == "pull"))
		case group == "context":
			return nil, refuse("a remote or additional context")
		case key != "dockerfilekey" && key != "frontend.caps":
			return nil, refuse("the build option " + key)
		}
	}
	for option, group := range map[string]string{"buildargs": "build-arg", "labels": "label"} {
		text, _ := json.Marshal(groups[group]) // it has only strings
		query.Set(option, string(text))
	}
	return query, nil
}

// sessionOf returns a session that serves the files, secrets and logins of a build.
func sessionOf(ctx context.Context, request buildkit.SolveOpt) (*session.Session, error) {
	s, err := session.NewSession(ctx, request.SharedKey)
	if err != nil {
		return nil, err
	}
	dirs, asRoot := filesync.StaticDirSource{}, func(_ string, file *types.Stat) fsutil.MapResult {
		file.Uid, file.Gid = 0, 0
		return fsutil.MapResultKeep
	}
	for name, dir := range request.LocalMounts {
		if dirs[name], err = fsutil.NewFilterFS(dir, &fsutil.FilterOpt{Map: asRoot}); err != nil {
			return nil, err
		}
	}
	for _, service := range append(request.Session, filesync.NewFSSyncProvider(dirs)) {
		s.Allow(service)
	}
	return s, nil
}

// follow reads the output of POST /build, and returns the ID of the image.
func follow(output io.Reader, steps chan<- *buildkit.SolveStatus, notes io.Writer) (string, error) {
	var result build.Result
	for messages := json.NewDecoder(output); ; {
		var m jsonstream.Message
		switch err := messages.Decode(&m); {
		case errors.Is(err, io.EOF):
			return result.ID, nil
		case err != nil:
			return "", err
		case m.Error != nil:
			return "", m.Error
		case m.Aux == nil:
			fmt.Fprint(notes, m.Stream)
		case m.ID == "moby.image.id":
			_ = json.Unmarshal(*m.Aux, &result) // the caller reports a missing ID
		case m.ID == "moby.buildkit.trace":
			var data []byte
			var status control.StatusResponse
			if json.Unmarshal(*m.Aux, &data) == nil && status.UnmarshalVT(data) == nil {
				steps <- buildkit.NewSolveStatus(&status)
			}
		}
	}
}
