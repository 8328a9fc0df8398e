package traefik

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// options are Traefik labels below a common prefix, with keys in lower case. Readers remove what they understand, so that anything
// that remains closes the router.
type options map[string]string

func readOptions(labels map[string]string) options {
	o := options{}
	for _, l := range sorted(labels) {
		if rest, ok := strings.CutPrefix(strings.ToLower(l), "traefik."); ok {
			o[rest] = strings.TrimSpace(labels[l])
		}
	}
	return o
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// cut removes and returns the options below a key. The value of the key itself gets the empty key.
func (o options) cut(key string) options {
	out := options{}
	for k := range o {
		if k == key || strings.HasPrefix(k, key+".") || strings.HasPrefix(k, key+"[") {
			out[strings.TrimPrefix(k[len(key):], ".")] = o.take(k)
		}
	}
	return out
}

// groups returns copies of the options by the first part of their keys.
func (o options) groups() map[string]options {
	out := map[string]options{}
	for k, v := range o {
		name, rest, _ := strings.Cut(k, ".")
		if out[name] == nil {
			out[name] = options{}
		}
		out[name][rest] = v
	}
	return out
}

func (o options) take(key string) string {
	v := o[key]
	delete(o, key)
	return v
}

// ignore removes options that neither restrict access nor choose the task's port and path.
func (o options) ignore(keys ...string) {
	for _, k := range keys {
		o.cut(k)
	}
}

// flag takes a boolean. An invalid value remains.
func (o options) flag(key string) bool {
	v, err := strconv.ParseBool(o[key])
	if err == nil {
		delete(o, key)
	}
	return v
}

// number takes an integer. An invalid value remains.
func (o options) number(key string) int {
	v, err := strconv.Atoi(o[key])
	if err != nil {
		return 0
	}
	delete(o, key)
	return v
}

// list takes a list that is separated by commas.
func (o options) list(key string) []string { return split(o.take(key), ",") }

func split(text, separator string) (out []string) {
	for v := range strings.SplitSeq(text, separator) {
		if v = strings.TrimSpace(v); v != "" {
			out = append(out, v)
		}
	}
	return out
}

// rest returns an error if an option remains. It omits the value, which may be a password.
func (o options) rest() error {
	if len(o) == 0 {
		return nil
	}
	return fmt.Errorf("option %q or its value is not supported", sorted(o)[0])
}

// catalog holds what routers can refer to by name.
type catalog struct{ middlewares, services definitions }

// definitions lists the middlewares or Traefik services of all services, by name.
type definitions map[string][]definition

type definition struct {
	owner   *source
	options options
}

func define(all []*source, kind string) definitions {
	d := definitions{}
	for _, s := range all {
		for name, o := range maps.Clone(s.options).cut(kind).groups() {
			d[name] = append(d[name], definition{s, o})
		}
	}
	return d
}

// find returns a copy of what a router of s refers to. The service's own definition comes first.
func (d definitions) find(s *source, reference string) (definition, error) {
	name, provider, _ := strings.Cut(strings.ToLower(reference), "@")
	found := d[name]
	own := slices.IndexFunc(found, func(f definition) bool { return f.owner == s })
	switch {
	case provider != "" && provider != "docker" && provider != "swarm":
		return definition{}, fmt.Errorf("it belongs to Traefik's provider %q, and only labels are read", provider)
	case len(found) == 0:
		return definition{}, fmt.Errorf("no service defines %q", name)
	case own >= 0:
		found = found[own : own+1]
	}
	for _, f := range found {
		if !maps.Equal(f.options, found[0].options) {
			return definition{}, fmt.Errorf("services %s and %s define it differently", found[0].owner.name, f.owner.name)
		}
	}
	return definition{found[0].owner, maps.Clone(found[0].options)}, nil
}
