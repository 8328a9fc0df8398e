package swarmimport

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/label"
)

// fields is an API object as a map from the path of each field to its value, such as "TaskTemplate.ContainerSpec.Env[0]".
type fields map[string]string

// flatten returns the fields of an object. It replaces IDs by names.
func flatten(object any, names map[string]string) (fields, error) {
	raw, err := json.Marshal(object)
	if err != nil {
		return nil, err
	}
	var plain any
	if err := json.Unmarshal(raw, &plain); err != nil {
		return nil, err
	}
	out := fields{}
	out.add("", plain, names)
	return out, nil
}

func (f fields) add(path string, value any, names map[string]string) {
	switch v := value.(type) {
	case map[string]any:
		for name, inner := range v {
			f.add(strings.TrimPrefix(path+"."+name, "."), inner, names)
		}
	case []any:
		for i, inner := range v {
			f.add(fmt.Sprintf("%s[%d]", path, i), inner, names)
		}
	case nil:
	default:
		text := fmt.Sprint(v)
		if name, ok := names[text]; ok {
			text = name
		}
		f[path] = text
	}
}

// inventory is what a cluster has, by kind and name: "service shop_web".
type inventory map[string]fields

// names returns the names of all objects of a kind in order.
func (i inventory) names(kind string) []string {
	var out []string
	for key := range i {
		if k, name, _ := strings.Cut(key, " "); k == kind {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// intended reports whether an import changes a field on purpose.
func intended(path, got string) bool {
	return strings.HasSuffix(path, ".vxlanid_list") || // each swarm numbers its networks
		strings.Contains(path, "Placement.Constraints[") && strings.HasPrefix(got, "node.id==") // the node with the service's volume
}

// same reports all differences between two inventories, except intended ones.
func (b *bed) same(want, got inventory) {
	b.t.Helper()
	for _, name := range merged(want, got) {
		if want[name] == nil || got[name] == nil {
			b.t.Errorf("%s: exists %t, want %t", name, got[name] != nil, want[name] != nil)
			continue
		}
		for _, path := range merged(want[name], got[name]) {
			if w, g := want[name][path], got[name][path]; w != g && !intended(path, g) {
				b.t.Errorf("%s: %s is %q, want %q", name, path, g, w)
			}
		}
	}
}

// merged returns the keys of both maps in order.
func merged[V any, M ~map[string]V](a, b M) []string {
	both := maps.Clone(a)
	maps.Copy(both, b)
	return slices.Sorted(maps.Keys(both))
}

// inventory reads the services, networks, configs, secrets and node labels of a cluster.
func (b *bed) inventory(api *client.Client) inventory {
	b.t.Helper()
	ctx, out, names := b.t.Context(), inventory{}, map[string]string{}
	add := func(kind, name string, object any) {
		f, err := flatten(object, names)
		if err != nil {
			b.t.Fatal(err)
		}
		out[kind+" "+name] = f
	}
	networks, err := api.NetworkList(ctx, client.NetworkListOptions{Filters: make(client.Filters).Add("scope", "swarm")})
	if err != nil {
		b.t.Fatal(err)
	}
	for _, n := range networks.Items {
		names[n.ID] = n.Name
		about := map[string]any{"Driver": n.Driver, "Options": n.Options, "Labels": n.Labels, "Attachable": n.Attachable, "Internal": n.Internal, "Ingress": n.Ingress}
		if !n.Ingress { // each swarm has its own routing mesh
			about["IPAM"] = n.IPAM
		}
		add("network", n.Name, about)
	}
	secrets, err := api.SecretList(ctx, client.SecretListOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	for _, s := range secrets.Items {
		names[s.ID] = s.Spec.Name
		add("secret", s.Spec.Name, s.Spec)
	}
	configs, err := api.ConfigList(ctx, client.ConfigListOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	for _, c := range configs.Items {
		names[c.ID] = c.Spec.Name
		add("config", c.Spec.Name, c.Spec)
	}
	services, err := api.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	for _, s := range services.Items {
		add("service", s.Spec.Name, s.Spec)
	}
	nodes, err := api.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	for _, n := range nodes.Items {
		id := cmp.Or(n.Spec.Labels[label.FormerID], n.ID) // an imported node remembers its ID in the swarm
		delete(n.Spec.Labels, label.FormerID)
		add("node", n.Description.Hostname, map[string]any{"ID": id, "Labels": n.Spec.Labels, "Availability": n.Spec.Availability})
	}
	return out
}
