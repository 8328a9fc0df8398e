package netpolicy

import (
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/overlay/policy"
)

// service returns a service with settings like "from=web net=front port=80". Its stack is the part of its name before the last _.
func service(name, settings string) *store.Service {
	s := &store.Service{}
	s.ID, s.Spec.Name, s.Spec.Labels, s.Spec.EndpointSpec = name, name, map[string]string{}, &swarm.EndpointSpec{}
	if i := strings.LastIndex(name, "_"); i > 0 {
		s.Spec.Labels[store.StackLabel] = name[:i]
	}
	for setting := range strings.FieldsSeq(settings) {
		switch key, value, _ := strings.Cut(setting, "="); key {
		case "net":
			s.Spec.TaskTemplate.Networks = append(s.Spec.TaskTemplate.Networks, swarm.NetworkAttachmentConfig{Target: value})
		case "port":
			p := swarm.PortConfig{PublishedPort: 30000}
			fmt.Sscanf(value, "%d/%s", &p.TargetPort, &p.Protocol)
			s.Spec.EndpointSpec.Ports = append(s.Spec.EndpointSpec.Ports, p)
		default:
			s.Spec.Labels[map[string]string{"from": label.AllowFrom, "to": label.AllowTo, "mode": label.Policy, "host": label.HTTPHost}[key]] = value
		}
	}
	return s
}

// cluster returns a store with the objects, and with a stack and a network named after each default.
func cluster(t *testing.T, restricted string, objects ...store.Object) *store.Store {
	c := &store.Cluster{Level: store.Capability}
	c.Spec.Labels = map[string]string{label.Restricted: restricted}
	for _, mode := range []string{"allow", "audit", "deny", "invalid"} {
		n := &store.Network{}
		n.ID, n.Spec.Name, n.Spec.Labels = mode, mode, map[string]string{label.Policy: mode}
		n.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix("10.0.0.0/24")}}}
		c.Spec.Labels[label.PolicyOfStack+mode], objects = mode, append(objects, n)
	}
	st, p := storetest.New()
	storetest.Create(t, st, p, append(objects, c)...)
	return st
}

func describe(p policy.Policy) string {
	side := func(s policy.Side) string {
		if !s.Closed {
			return "open"
		}
		return policy.Format(s.Rules)
	}
	if p.Audit {
		return side(p.From) + " | " + side(p.To) + " | audit"
	}
	return side(p.From) + " | " + side(p.To)
}

func TestPolicy(t *testing.T) {
	st := cluster(t, "", service("db", ""), service("shop_db", ""), service("mail", ""), service("shop_test_db", ""))
	for _, c := range []struct{ name, settings, want string }{
		{"a", "port=80", "open | open"},
		{"a", "to=db port=80", "open | db"},
		{"shop_a", "to=db,mail,gone,test_db", "open | shop_db, mail, gone, test_db"},
		{"a", "mode=audit from=db", "db | none | audit"},
		{"deny_a", "", "none | none"},
		{"deny_a", "mode=allow to=db", "open | db"},
		{"deny_a", "net=audit", "none | none"},
		{"deny_a", "mode=audit", "none | none | audit"},
		{"audit_a", "net=allow", "none | none | audit"},
		{"audit_a", "net=deny net=allow", "none | none"},
		{"audit_a", "from=db", "db | open"},
		{"deny_a", "port=80 port=81 port=82/udp host=a.example", "outside:80-81, outside:82/udp, http-proxy | none"},
		{"a", "from=192.0.2.0/24:22 port=22 port=80", "192.0.2.0/24:22, outside:80 | open"},
		{"a", "from=192.0.2.1,http-proxy:81 port=22 host=a.example", "192.0.2.1, http-proxy:81 | open"},
		{"a", "from=none port=80 host=a.example", "none | open"},
		{"a", "from=db,http-proxy,192.0.2.0/33 to= port=80", "db | none"},
		{"a", "mode=Audit", "none | none"},
		{"invalid_a", "", "none | none"},
		{"a", "net=invalid", "none | none"},
	} {
		st.View(func(v *store.View) {
			if got := describe(Service(service(c.name, c.settings)).Policy(v)); got != c.want {
				t.Errorf("%s with %s: got %s, want %s", c.name, c.settings, got, c.want)
			}
		})
	}
}

func TestTask(t *testing.T) {
	s := service("a", "from=new port=80")
	s.Hold, s.PreviousSpec = &store.Hold{Serving: 1}, &service("a", "from=old port=80").Spec
	var replica, hook, container store.Task
	replica.ServiceID = s.ID
	hook.ServiceID, hook.Labels = s.ID, map[string]string{label.PreStart: "1"}
	container.Spec.NetworkAttachmentSpec, container.Labels = &swarm.NetworkAttachmentSpec{}, service("deny_a", "to=a").Spec.Labels
	cluster(t, "", s).View(func(v *store.View) {
		for task, want := range map[*store.Task]string{&replica: "old, outside:80 | open", &hook: "new | open", &container: "open | a"} {
			if s, _ := Task(v, task); describe(s.Policy(v)) != want {
				t.Errorf("got %s, want %s", describe(s.Policy(v)), want)
			}
		}
	})
}

func TestUpdateKeepsHostPortOfOldTasks(t *testing.T) {
	st := cluster(t, "")
	for _, c := range []struct {
		before, after string
		status        *swarm.UpdateStatus
		want          string
	}{
		{"db", "db", nil, "db, outside:90, outside:80"},
		{"db", "db", &swarm.UpdateStatus{State: swarm.UpdateStatePaused}, "db, outside:90, outside:80"},
		{"db", "db", &swarm.UpdateStatus{CompletedAt: new(time.Time)}, "db, outside:90"},
		{"192.0.2.1", "192.0.2.1", nil, "192.0.2.1"},
		{"192.0.2.1:80", "192.0.2.1:90", nil, "192.0.2.1:90"},
	} {
		s := service("a", "port=90 from="+c.after)
		s.UpdateStatus, s.PreviousSpec = c.status, &service("a", "port=80 from="+c.before).Spec
		s.PreviousSpec.EndpointSpec.Ports[0].PublishMode = swarm.PortConfigPublishModeHost
		st.View(func(v *store.View) {
			if got := policy.Format(Service(s).Policy(v).From.Rules); got != c.want {
				t.Errorf("%+v: got %s", c, got)
			}
		})
	}
}

func TestImageGrantsNothing(t *testing.T) {
	got := ContainerLabels(service("a", "from=web to=any mode=allow").Spec.Labels, service("a", "from=any to=any mode=allow").Spec.Labels)
	if want := service("a", "from=web to=none").Spec.Labels; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRestricted(t *testing.T) {
	for text, want := range map[string]string{"": "[]", "192.0.2.1": "[192.0.2.1/32]", "192.0.2.1, office": "[192.0.2.1/32 0.0.0.0/0 ::/0]"} {
		cluster(t, text).View(func(v *store.View) {
			if got := fmt.Sprint(Restricted(v)); got != want {
				t.Errorf("%q: got %s, want %s", text, got, want)
			}
		})
	}
}

func TestProblem(t *testing.T) {
	for setting, want := range map[string]string{
		"to=db":           "",
		"to=db:1-80":      "",
		"to=db:90-99":     "",
		"to=stack/shop":   "",
		"to=audited":      "",
		"to=10.0.0.0/8":   "",
		"to=db:80/udp":    "mesh.allow.from of shop_db has other ports",
		"from=db":         "missing in mesh.allow.to of shop_db",
		"to=bd":           "no such service",
		"to=stack/ops":    "no such stack",
		"to=container/x":  "no such container",
		"to=far":          "no common network",
		"to=10.0.0.7":     "ranges do not match on overlay network allow: name the service",
		"to=tasks.db":     "DNS names match only outside addresses: name the service",
		"from=http-proxy": "there is no route by host name",
	} {
		cluster(t, "", service("shop_web", "net=allow "+setting), service("shop_db", "net=allow from=stack/shop:80-90 to=none"),
			service("far", ""), service("audited", "net=allow mode=audit"),
		).View(func(v *store.View) {
			r := NewReview(v)
			web := r.Members[3]
			p := web.Effective()
			if got := r.Problem(web, append(p.From.Rules, p.To.Rules...)[0], p.From.Closed); got != want {
				t.Errorf("%s: got %q, want %q", setting, got, want)
			}
		})
	}
}

// An earlier version has accepted any label.
func TestStoredLabelsAllowOtherChanges(t *testing.T) {
	old := service("a", "from=web:http net=host")
	cluster(t, "office").View(func(v *store.View) {
		if err := AdmitService(v, &service("a", "from=web:http net=host port=80").Spec, old); err != nil {
			t.Error(err)
		}
		if AdmitService(v, &service("a", "from=web:https net=host").Spec, old) == nil {
			t.Error("another invalid label was accepted")
		}
		if _, err := AdmitSwarm(v, v.Cluster().Spec.Labels); err != nil {
			t.Error(err)
		}
	})
}
