package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/cli/cli/compose/template"
	"github.com/docker/cli/opts/swarmopts"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
)

// addressMode precedes the address in the mode of a port. Docker's loader has no field for the address, which must survive the merging of files.
const addressMode = "ingress on "

// The selectors for the addresses 0.0.0.0 and ::.
const anyIPv4, anyIPv6 = "0.0.0.0/0", "::/0"

var portWithAddress = regexp.MustCompile(`^(.+):([^:]*:[^:]+)$`)

// keepAddresses expands the ports in a file that have the form ADDRESS:PUBLISHED:TARGET, for Docker's loader.
func (s *composeSource) keepAddresses(config map[string]any) error {
	for name, service := range services(config) {
		written, _ := service["ports"].([]any)
		var ports []any
		for i, port := range written {
			text, _ := port.(string)
			if !s.raw {
				text, _ = template.Substitute(text, s.env.Resolve) // the loader reports errors
			}
			var parsed swarmopts.PortOpt
			parts := portWithAddress.FindStringSubmatch(text)
			if parts == nil {
				ports = append(ports, port)
			} else if err := parsed.Set(parts[2]); err != nil {
				return fmt.Errorf("services.%s.ports.%d: %w", name, i, err)
			}
			for _, p := range parsed.Value() {
				ports = append(ports, map[string]any{
					"mode": addressMode + parts[1], "published": int(p.PublishedPort), "target": int(p.TargetPort), "protocol": string(p.Protocol),
				})
			}
			service["ports"] = ports
		}
	}
	return nil
}

// binding is a published port without its addresses. published is zero if the cluster chooses the number.
type binding struct {
	published, target int
	protocol, mode    string
}

// restrictPorts turns the addresses of ports into label.Publish.
func (r *stackConfig) restrictPorts() error {
	for name, service := range services(r.config) {
		_ = eachMap(service["ports"], func(port map[string]any) error { // the function returns no error
			if port["host_ip"] != nil && strings.EqualFold(fmt.Sprint(port["mode"]), "host") {
				r.boundOnHost = append(r.boundOnHost, name)
			}
			return nil
		})
		lists, err := takeAddresses(service)
		for _, port := range slices.Backward(slices.Sorted(maps.Keys(lists))) { // the label for zero is the default of the others
			err = cmp.Or(err, restrictPort(service, port, lists))
		}
		if err != nil {
			return fmt.Errorf("services.%s.ports: %w", name, err)
		}
	}
	return nil
}

// takeAddresses removes the addresses from the ports of a service. It returns the selectors by published port, with "" for all addresses.
func takeAddresses(service map[string]any) (map[int]string, error) {
	var ports []any
	selectors := map[binding][]string{}
	err := eachMap(service["ports"], func(port map[string]any) error {
		selector, err := takeAddress(port)
		b := binding{protocol: strings.ToLower(fmt.Sprint(cmp.Or(port["protocol"], "tcp"))), mode: fmt.Sprint(cmp.Or(port["mode"], "ingress"))}
		b.published, _ = port["published"].(int)
		b.target, _ = port["target"].(int)
		if selectors[b] == nil {
			ports = append(ports, port)
			service["ports"] = ports
		}
		selectors[b] = append(selectors[b], selector)
		return err
	})
	lists := map[int]string{}
	for b, all := range selectors {
		list := strings.Join(slices.Compact(slices.Sorted(slices.Values(all))), ",")
		if slices.Contains(all, "") || list == anyIPv4+","+anyIPv6 {
			list = ""
		}
		if other, seen := lists[b.published]; seen && other != list && b.published == 0 {
			err = cmp.Or(err, errNeedsNumber)
		} else if seen && other != list {
			err = cmp.Or(err, fmt.Errorf("port %d needs the same addresses for all its protocols and targets; change the addresses or the number", b.published))
		}
		lists[b.published] = list
	}
	return lists, err
}

// takeAddress removes the address from a port, and returns its selector, or "" if there is none.
func takeAddress(port map[string]any) (string, error) {
	text, _ := port["host_ip"].(string)
	delete(port, "host_ip")
	if kept, ok := strings.CutPrefix(fmt.Sprint(port["mode"]), addressMode); ok {
		text, port["mode"] = kept, "ingress"
	}
	switch addr, err := netip.ParseAddr(strings.Trim(text, "[]")); {
	case text == "":
		return "", nil
	case err != nil || addr.Zone() != "":
		return "", fmt.Errorf("invalid IP address: %s", text)
	case addr.IsUnspecified():
		return netip.PrefixFrom(addr, 0).String(), nil
	default:
		return addr.String(), nil
	}
}

var errNeedsNumber = errors.New("the address of a port without a published number would apply to the service's other ports and routes too; " +
	"add a number, as in 127.0.0.1:8080:80")

// restrictPort sets the label for one of the ports in lists.
func restrictPort(service map[string]any, port int, lists map[int]string) error {
	list, key := lists[port], fmt.Sprint(label.Publish, ".", port)
	written := cmp.Or(labelOf(service, key), labelOf(service, label.Publish))
	switch {
	case list == "", written != "" && (list == anyIPv4 || list == anyIPv6):
		return nil
	case slices.ContainsFunc(strings.Split(list, ","), func(addr string) bool { return publish.Disjoint(addr, written) }):
		return fmt.Errorf("the address %s contradicts %s in the label %s; keep one of them", list, written, label.Publish)
	case port != 0:
	case slices.Contains(slices.Collect(maps.Values(lists)), ""), HasRoute(mapAt(service, "deploy", "labels")):
		return errNeedsNumber
	default:
		key = label.Publish
	}
	if list == anyIPv4 || list == anyIPv6 { // people write these out of habit, and not to override --publish-on
		list += "," + publish.WithinDefault
	}
	setLabel(service, key, list)
	return nil
}

// HasRoute reports whether the labels of a service configure the HTTP proxy.
func HasRoute[V any](labels map[string]V) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(labels)), func(key string) bool {
		return strings.HasPrefix(key, label.HTTP+".") || strings.HasPrefix(key, "traefik.http.routers.")
	})
}

// checkHostPorts refuses a restricted port in mode host on a network of the engine. The engine would publish it on all addresses.
func (r *stackConfig) checkHostPorts(ctx context.Context, api client.APIClient) error {
	for _, name := range r.boundOnHost {
		keys := sortedKeys(mapAt(r.config, "services", name, "networks"))
		if len(keys) == 0 {
			keys = []any{"default"}
		}
		for _, key := range keys {
			driver, _ := mapAt(r.config, "networks", key.(string))["driver"].(string)
			if found, err := api.NetworkInspect(ctx, r.networkName(key.(string)), client.NetworkInspectOptions{}); err == nil {
				driver = found.Network.Driver
			}
			if driver != "" && driver != "overlay" {
				return fmt.Errorf("services.%s.ports: a port in mode host cannot have an address on the %s network %s; use an overlay network", name, driver, key)
			}
		}
	}
	return nil
}
