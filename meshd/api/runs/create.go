package runs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// create stores the task of a command with its template, and returns warnings.
func create(tx *store.Tx, id, service string, req report.RunRequest) ([]string, error) {
	s, err := lookup.Service(tx.View, service)
	if err != nil {
		return nil, err
	}
	spec, err := specOf(tx.View, s, req)
	if err != nil {
		return nil, err
	}
	t := &store.Task{SpecVersion: spec.Number, Fenced: fence.Requested(s.Spec.Labels), OneOff: &store.OneOff{}}
	t.ID, t.ServiceID, t.DesiredState = id, s.ID, swarm.TaskStateReady
	t.Labels = map[string]string{label.OneOff: spec.Template.ContainerSpec.Labels[label.OneOff]}
	t.Status = swarm.TaskStatus{Timestamp: time.Now().UTC(), State: swarm.TaskStateNew, Message: "created"}
	tx.Create(spec)
	tx.Create(t)
	return warnings(tx.View, s, &spec.Template, cmp.Or(req.Template, &s.Spec.TaskTemplate)), nil
}

// specOf derives the template of a command from the newest version of a service.
func specOf(v *store.View, s *store.Service, req report.RunRequest) (*store.Spec, error) {
	version, err := versionFor(v, s, req)
	if err != nil {
		return nil, err
	}
	h := order.Hook{
		Image: cmp.Or(req.Image, version.Template.ContainerSpec.Image), Entrypoint: req.Entrypoint, User: req.User, WorkingDir: req.WorkingDir,
		Environment: map[string]string{},
	}
	if len(req.Command) > 0 || req.Entrypoint != nil { // the service's arguments are not for another program
		h.Command = append([]string{}, req.Command...)
	}
	if req.Entrypoint != nil && len(req.Entrypoint)+len(req.Command) == 0 {
		return nil, fault.Invalid("an empty entrypoint needs a command")
	}
	for name, value := range req.Environment {
		h.Environment[name] = strings.ReplaceAll(value, "{{", `{{"{{"}}`) // nodes expand templates
	}
	if err := h.Check(); err != nil {
		return nil, fault.Invalid("%v", err)
	}
	spec := h.Spec(version, 0)
	for _, other := range v.SpecsOf(s.ID) {
		spec.Number = max(spec.Number, other.Number+1)
	}
	t, c := &spec.Template, spec.Template.ContainerSpec
	delete(c.Labels, label.PreStart)
	c.Labels["traefik.enable"] = "false" // a Traefik that watches the engine would send requests to it
	c.Labels[label.OneOff] = fmt.Sprintf("%dx%d", req.Width, req.Height)
	c.TTY, c.OpenStdin = req.TTY, req.Stdin
	t.LogDriver = &swarm.Driver{Name: "none"} // the output may be the dump of a database
	id, err := nodeFor(v, s, c.Mounts, volumes.NodeForOneOff(v, s))
	if id != "" {
		t.Placement.Constraints = append(slices.Clip(t.Placement.Constraints), "node.id=="+id)
	}
	return spec, err
}

func warnings(v *store.View, s *store.Service, template, asked *swarm.TaskSpec) (out []string) {
	own, c := asked.ContainerSpec, template.ContainerSpec
	same := slices.Equal(c.Command, own.Command) && slices.Equal(c.Args, own.Args)
	if data := volumes.Writable(template); same && len(data) > 0 && len(volumes.RunningReplicas(v, s)) > 0 {
		out = append(out, fmt.Sprintf("this runs the service's own command beside a task of %s, and both can write to %s", s.Spec.Name, data[0].Source))
	}
	for _, m := range own.Mounts {
		if volumes.PerSlot(m) {
			out = append(out, fmt.Sprintf(`%s is not mounted, because each replica has its own; "meshctl service exec" reaches it`, m.Target))
		}
	}
	for _, a := range asked.Networks {
		n, err := lookup.Network(v, a.Target)
		if !slices.ContainsFunc(template.Networks, func(o swarm.NetworkAttachmentConfig) bool {
			return o.Target == a.Target || err == nil && o.Target == n.ID
		}) {
			out = append(out, fmt.Sprintf("the command is not on network %s, because %s has not been deployed with it", a.Target, s.Spec.Name))
		}
	}
	return out
}
