package spec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestEachInvalidLabelIsReported(t *testing.T) {
	st, p := storetest.New()
	storetest.Create(t, st, p, &store.Cluster{Level: store.Capability})
	anyValue := []string{
		label.Primary, label.Role, label.RoleCheck, label.BackupBefore, label.Files, label.OneOff, label.Directory, label.HoldLevel,
		label.Compose, label.ContainerName, label.DataNode, label.ImageFacts, label.EngineNetwork, label.Reserved,
	}
	placeholders := []string{label.ACMERoots, label.ACMEBinding, label.HTTPUsers} // their examples get the same error
	st.View(func(v *store.View) {
		for _, l := range label.All() {
			for _, at := range l.On {
				if at == label.OnEngine || slices.Contains(anyValue, l.Name) {
					continue
				}
				key, example, _ := strings.Cut(l.Example, "=")
				warnings, err := submit(t, v, at, key, "[( \x7f'")
				got := fmt.Sprint(warnings, err)
				// Some examples fail too, because they name a secret or an address that does not exist.
				if !strings.Contains(got, "mesh.") || !slices.Contains(placeholders, key) && got == fmt.Sprint(submit(t, v, at, key, example)) {
					t.Errorf("%s on %s: got %s, want a complaint about the value", key, at, got)
				}
				if l.Valid != nil && err != nil {
					t.Errorf("%s on %s: got %v, want only a warning", key, at, err)
				}
			}
		}
	})
}

// submit checks an object with a label as the handlers do.
func submit(t *testing.T, v *store.View, at label.Place, key, value string) ([]lint.Mistake, error) {
	a, s := swarm.Annotations{Labels: map[string]string{}}, spectest.With(t, `{}`)
	if strings.HasPrefix(key, label.Schedule) {
		a.Labels[label.Schedule], s.Mode.GlobalJob = "@daily", &swarm.GlobalJob{}
	} else if strings.HasPrefix(key, label.HTTP+".") {
		a.Labels[label.HTTPHost] = "example.com"
	} else if key == label.IdleWait {
		a.Labels[label.Idle] = "15m"
	} else if key == label.ScaleTarget {
		a.Labels[label.Scale] = "1..10"
	}
	a.Labels[key] = value
	switch at {
	case label.OnService:
		s.Labels = a.Labels
	case label.OnTask:
		s.TaskTemplate.ContainerSpec.Labels = a.Labels
	case label.OnContainer:
		return lint.Container(a.Labels), netpolicy.CheckLabels(a.Labels)
	case label.OnNetwork:
		n := &store.Network{}
		n.Spec.Annotations = a
		return lint.Object(n), netpolicy.AdmitNetwork(v, n)
	case label.OnNode:
		n := &store.Node{}
		n.Spec.Annotations, n.Spec.Role = a, swarm.NodeRoleWorker
		return lint.Object(n), ValidateNode(n.Spec)
	case label.OnCluster:
		c := &store.Cluster{}
		c.Spec.Annotations = a
		return lint.Object(c), cmp.Or(ValidateSwarm(c.Spec), CheckBinding(v, a.Labels), netpolicy.CheckSwarmLabels(a.Labels))
	}
	return lint.Service(s), cmp.Or(ValidateService(s), Admit(v, s, nil))
}
