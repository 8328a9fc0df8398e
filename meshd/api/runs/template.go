package runs

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/store"
)

// versionFor returns the newest version of a service, with the template of the request if that has one. The template passes the checks
// of an update. The networks stay those of the service, because its policy depends on them.
func versionFor(v *store.View, s *store.Service, req report.RunRequest) (*store.Spec, error) {
	version := *v.Spec(s.ID, s.SpecVersion)
	if req.Template == nil {
		return &version, nil
	}
	want := s.Spec
	want.TaskTemplate = *req.Template
	want.TaskTemplate.Networks, want.TaskTemplate.RestartPolicy = s.Spec.TaskTemplate.Networks, s.Spec.TaskTemplate.RestartPolicy
	if err := spec.ValidateUpdate(&want); err != nil { // placeholders may refer to the labels
		return nil, err
	}
	if err := spec.Admit(v, &want, s); err != nil {
		return nil, err
	}
	files := store.FileVersionsOf(want.TaskTemplate)
	for id := range files {
		_, versions := v.Payload(id)
		files[id] = versions.Current
	}
	if req.RegistryAuth != "" || !registries.Same(version.Template, want.TaskTemplate) {
		version.RegistryAuth = req.RegistryAuth
	}
	version.Template = store.WithFileVersions(want.TaskTemplate, files.String())
	return &version, nil
}

// nodeFor returns the node that has the volumes which only the command mounts, or "" if any will do. preferred is the node with the
// data of the service, or "".
func nodeFor(v *store.View, s *store.Service, mounts []mount.Mount, preferred string) (string, error) {
	shared := func(m mount.Mount) bool {
		return m.Source != "" && slices.ContainsFunc(s.Spec.TaskTemplate.ContainerSpec.Mounts, func(o mount.Mount) bool { return o.Source == m.Source })
	}
	if !slices.ContainsFunc(mounts, shared) {
		preferred = ""
	}
	for _, m := range mounts {
		if m.Type != mount.TypeVolume || shared(m) {
			continue
		}
		var holders []string
		for _, c := range v.VolumesNamed(m.Source) {
			if !c.Remote && !c.Stale && !c.Released {
				holders = append(holders, c.NodeID)
			}
		}
		if len(holders) == 0 {
			continue
		}
		if preferred = cmp.Or(preferred, holders[0]); !slices.Contains(holders, preferred) {
			return "", fault.New(http.StatusConflict, "volume %s is not on the node that has the other data of the command: run it in a service that mounts the volume", m.Source)
		}
	}
	return preferred, nil
}

// prepareTemplate validates and normalizes the template of a request, and records its image if no registry has that.
func prepareTemplate(r *http.Request, c member.Control, pins *pinning.Pinner, req *report.RunRequest) error {
	if req.Template == nil {
		return nil
	}
	r.Header.Set("X-Registry-Auth", req.RegistryAuth)
	_, err := wire.RegistryAuth(r)
	want := &swarm.ServiceSpec{Annotations: swarm.Annotations{Name: r.PathValue("id")}, TaskTemplate: *req.Template}
	if err := cmp.Or(err, spec.ValidateUpdate(want)); err != nil {
		return err
	}
	spec.Normalize(want)
	req.Template = &want.TaskTemplate
	_, err = pins.Prepare(r.Context(), c, want)
	return err
}
