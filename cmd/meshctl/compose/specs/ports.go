package specs

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	dockertypes "github.com/docker/cli/cli/compose/types"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
)

// The selectors for the addresses 0.0.0.0 and ::.
const anyIPv4, anyIPv6 = "0.0.0.0/0", "::/0"

// restrictPorts turns the addresses of ports into label.Publish. addresses has one for each port, or "".
func (s *Service) restrictPorts(addresses []string) error {
	lists, err := s.mergePorts(addresses)
	for _, port := range slices.Backward(slices.Sorted(maps.Keys(lists))) { // the label for zero is the default of the others
		err = cmp.Or(err, s.restrictPort(port, lists))
	}
	if err != nil {
		return fmt.Errorf("services.%s.ports: %w", s.Name, err)
	}
	return nil
}

// mergePorts merges the ports that differ only in their addresses. It returns the selectors by published port, with "" for all addresses.
func (s *Service) mergePorts(addresses []string) (_ map[uint32]string, err error) {
	var ports []dockertypes.ServicePortConfig
	selectors := map[dockertypes.ServicePortConfig][]string{}
	for i, port := range s.Ports {
		selector, err := selectorOf(addresses[i])
		if err != nil {
			return nil, err
		}
		s.boundOnHost = s.boundOnHost || selector != "" && strings.EqualFold(port.Mode, "host")
		b := port
		b.Protocol, b.Mode = strings.ToLower(cmp.Or(port.Protocol, "tcp")), cmp.Or(port.Mode, "ingress")
		if selectors[b] == nil {
			ports = append(ports, port)
		}
		selectors[b] = append(selectors[b], selector)
	}
	s.Ports = ports
	lists := map[uint32]string{}
	for b, all := range selectors {
		list := strings.Join(slices.Compact(slices.Sorted(slices.Values(all))), ",")
		if slices.Contains(all, "") || list == anyIPv4+","+anyIPv6 {
			list = ""
		}
		if other, seen := lists[b.Published]; seen && other != list && b.Published == 0 {
			err = cmp.Or(err, errNeedsNumber)
		} else if seen && other != list {
			err = cmp.Or(err, fmt.Errorf("port %d needs the same addresses for all its protocols and targets; "+
				"change the addresses or the number", b.Published))
		}
		lists[b.Published] = list
	}
	return lists, err
}

// selectorOf returns the selector for the address of a port, or "" if there is none.
func selectorOf(text string) (string, error) {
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

var errNeedsNumber = errors.New("the address of a port without a published number would apply to " +
	"the service's other ports and routes too; " +
	"add a number, as in 127.0.0.1:8080:80")

// restrictPort sets the label for one of the ports in lists.
func (s *Service) restrictPort(port uint32, lists map[uint32]string) error {
	list, key := lists[port], fmt.Sprint(label.Publish, ".", port)
	written := cmp.Or(s.Deploy.Labels[key], s.Deploy.Labels[label.Publish])
	switch {
	case list == "", written != "" && (list == anyIPv4 || list == anyIPv6):
		return nil
	case slices.ContainsFunc(strings.Split(list, ","), func(addr string) bool { return publish.Disjoint(addr, written) }):
		return fmt.Errorf("the address %s contradicts %s in the label %s; keep one of them", list, written, label.Publish)
	case port != 0:
	case slices.Contains(slices.Collect(maps.Values(lists)), ""), HasRoute(s.Deploy.Labels):
		return errNeedsNumber
	default:
		key = label.Publish
	}
	if list == anyIPv4 || list == anyIPv6 { // people write these out of habit, and not to override --publish-on
		list += "," + publish.WithinDefault
	}
	s.setLabel(key, list)
	return nil
}

// HasRoute reports whether the labels of a service configure the HTTP proxy.
func HasRoute(labels map[string]string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(labels)), func(key string) bool {
		return strings.HasPrefix(key, label.HTTP+".") || strings.HasPrefix(key, "traefik.http.routers.")
	})
}
