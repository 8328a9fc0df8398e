package preview

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// fields has the settings of an object as text, by their names in "docker inspect". A list of objects has several values.
type fields map[string][]string

// outline returns the image of a service, and how it is reached.
func outline(s swarm.ServiceSpec) fields {
	f := fields{"Image": {s.TaskTemplate.ContainerSpec.Image}}
	for _, p := range cmp.Or(s.EndpointSpec, &swarm.EndpointSpec{}).Ports {
		published := "any"
		if p.PublishedPort != 0 {
			published = fmt.Sprint(p.PublishedPort)
		}
		f.add("Port", strings.TrimSpace(fmt.Sprintf("%s:%d/%s %s %s", published, p.TargetPort, p.Protocol, p.PublishMode, p.Name)))
	}
	routes, _ := route.Parse(plan.HTTPLabels(s.Labels)) // the API has checked them
	for _, r := range routes {
		for _, host := range slices.Concat(r.Hosts, r.Redirects) {
			f.add("Host name", host+r.Path)
		}
	}
	return f
}

// fieldsOf returns all settings of a service, with names instead of IDs.
func fieldsOf(v *store.View, s swarm.ServiceSpec) fields {
	f, task := outline(s), store.WithFileVersions(s.TaskTemplate, "")
	c := *task.ContainerSpec
	for _, variable := range c.Env {
		name, value, _ := strings.Cut(variable, "=")
		f.add("Env", map[string]string{name: value})
	}
	for _, a := range task.Networks {
		if n := v.Network(a.Target); n != nil {
			a.Target = n.Spec.Name
		}
		f.add("Networks", inline(a))
	}
	for _, r := range c.Secrets {
		f.add("Secrets", r.SecretName+" "+inline(r.File))
	}
	for _, r := range c.Configs {
		f.add("Configs", r.ConfigName+" "+inline(r.File))
	}
	f.add("ContainerLabels", c.Labels)
	if s.EndpointSpec != nil {
		f.add("EndpointSpec.Mode", s.EndpointSpec.Mode)
	}
	c.Image, c.Env, c.Secrets, c.Configs, c.Labels = "", nil, nil, nil, nil
	task.ContainerSpec, task.Networks = nil, nil
	s.TaskTemplate, s.EndpointSpec, s.Labels = swarm.TaskSpec{}, nil, label.WithoutTranslated(s.Labels)
	delete(s.Labels, label.Restarted)
	delete(s.Labels, "com.docker.stack.image") // it repeats the image
	for _, rest := range []any{c, task, s} {
		f.add("", rest)
	}
	return f
}

// add adds a value with all its parts. It leaves out fields that are not set.
func (f fields) add(name string, value any) {
	below := func(part string) string { return strings.Trim(name+"."+part, ".") }
	switch v := reflect.Indirect(reflect.ValueOf(value)); {
	case !v.IsValid():
	case v.Kind() == reflect.Map:
		for key, element := range v.Seq2() {
			f.add(below(key.String()), element.Interface())
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.String:
		for _, element := range v.Seq2() {
			f.add(name, inline(element.Interface()))
		}
	case v.Kind() == reflect.Slice: // the order of arguments matters
		if v.Len() > 0 {
			f.add(name, fmt.Sprintf("%q", value))
		}
	case v.Kind() == reflect.Struct:
		for field, part := range v.Fields() {
			if field.Anonymous {
				field.Name = ""
			}
			if field.IsExported() && !part.IsZero() {
				f.add(below(field.Name), part.Interface())
			}
		}
	default:
		text := fmt.Sprint(v.Interface())
		if text == "" || text != strings.Trim(text, ` "`) {
			text = strconv.Quote(text)
		}
		f[name] = append(f[name], text)
	}
}

func inline(value any) string {
	text, _ := json.Marshal(value) // it has arrived as JSON
	return strings.Trim(string(text), `"`)
}

// changes returns the differences, sorted by name.
func changes(old, next fields) (out []report.FieldChange) {
	all := fields{}
	maps.Copy(all, old)
	maps.Copy(all, next)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		removed, added := without(old[name], next[name]), without(next[name], old[name])
		if len(removed) == 1 && len(added) == 1 {
			out = append(out, report.FieldChange{Name: name, Old: removed[0], New: added[0]})
			continue
		}
		for _, value := range removed {
			out = append(out, report.FieldChange{Name: name, Old: value})
		}
		for _, value := range added {
			out = append(out, report.FieldChange{Name: name, New: value})
		}
	}
	return out
}

func without(values, others []string) []string {
	others = slices.Sorted(slices.Values(others))
	return slices.DeleteFunc(slices.Clone(values), func(v string) bool { _, found := slices.BinarySearch(others, v); return found })
}
