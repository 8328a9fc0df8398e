package main

import (
	"fmt"
	"maps"
	"slices"
)

const (
	// maxChain is how many services may extend each other, one after the other. For each of them compose-go copies a list of all.
	maxChain = 100
	// valueSize is what is counted for each value of a service that others extend, in bytes, apart from its text. Each copy of
	// a value takes about a kilobyte while a stack is loaded.
	valueSize = 256
)

// serviceSize is the size of a service with all that it extends.
type serviceSize struct {
	// ports is the number of ports.
	ports int
	// bytes is the size of all values. copied is the size of those that are copied for this service, and allCopied also counts
	// those that are copied for the services that it extends.
	bytes, copied, allCopied int
	// chain is the number of services that extend each other, one after the other, up to this one.
	chain int
}

// add returns the size of a service that extends one of size base. Numbers above the limits do not grow any more.
func (s serviceSize) add(base serviceSize) serviceSize {
	return serviceSize{
		ports: min(s.ports+base.ports, maxPorts+1), bytes: min(s.bytes+base.bytes, maxExpanded+1),
		copied: base.bytes, allCopied: min(base.allCopied+base.bytes, maxExpanded+1), chain: base.chain + 1,
	}
}

// checkServices checks the size of a Compose file's services, with those that they extend, before the loaders create them. It
// stores the sizes for services of other files that extend these.
func (c includeCheck) checkServices(config map[string]any, in fileContext) error {
	all := map[string]serviceSize{}
	for _, kind := range []string{"services", "jobs"} {
		sizes := map[string]serviceSize{}
		for name := range mapAt(config, kind) {
			if err := c.measure(mapAt(config, kind), name, in, sizes); err != nil {
				return err
			}
		}
		maps.Copy(all, sizes)
	}
	c.sizes[in.file] = all
	if in.extended {
		return nil
	}
	for name, s := range all {
		if s.ports > maxServicePorts {
			return fmt.Errorf("service %s has more than %d ports", name, maxServicePorts)
		}
		if c.source.ports += s.ports; c.source.ports > maxPorts {
			return fmt.Errorf("the services have more than %d ports", maxPorts)
		}
		if c.source.copied += s.copied; c.source.copied > maxExpanded {
			return fmt.Errorf("what the services extend takes more than %d MiB, with %d bytes counted for each value", maxExpanded>>20, valueSize)
		}
	}
	return nil
}

// measure adds the size of a service to sizes, and those of the services that it extends.
func (c includeCheck) measure(services map[string]any, name string, in fileContext, sizes map[string]serviceSize) error {
	var chain []string
	var base serviceSize
	extends := true
	for extends {
		known, measured := sizes[name]
		if measured || slices.Contains(chain, name) { // the loaders report cycles
			base = known
			break
		}
		if chain = append(chain, name); len(chain) > maxChain {
			break
		}
		name, base, extends = c.baseOf(mapAt(services, name), in)
	}
	for i, name := range slices.Backward(chain) {
		service := mapAt(services, name)
		own := serviceSize{ports: c.ownPorts(service, in), bytes: maxExpanded - subtractSize(service, maxExpanded, valueSize)}
		if base = own.add(base); base.chain > maxChain {
			return fmt.Errorf("service %s ends a chain of more than %d services that extend each other", name, maxChain)
		}
		if i == len(chain)-1 && !extends { // nothing else counts the services of another file
			base.copied = base.allCopied
		}
		sizes[name] = base
	}
	return nil
}

// baseOf returns the name of the service that a service extends, or its size if it is in another file. extends is false unless there
// is one in the same file.
func (c includeCheck) baseOf(service map[string]any, in fileContext) (name string, size serviceSize, extends bool) {
	name, extends = service["extends"].(string)
	if details, isMap := service["extends"].(map[string]any); isMap {
		name, extends = details["service"].(string)
		if file, other := details["file"].(string); other {
			return "", c.sizes[c.extendedFile(file, in)][c.text(name, in)], false
		}
	}
	return c.text(name, in), serviceSize{}, extends
}
