package label

// Labels of network policy, for services and for containers that are started by hand.
const (
	// AllowFrom lists the only peers that may connect to the tasks: web:5432, stack/ops.
	AllowFrom = "mesh.allow.from"
	// AllowTo lists the only peers that the tasks may connect to.
	AllowTo = "mesh.allow.to"
	// Policy is allow, audit or deny. As a label of a network, it is the default of its members.
	Policy = "mesh.policy"
)

// Labels of the swarm for network policy.
const (
	// PolicyOfStack, followed by the name of a stack, is the default of Policy for its services.
	PolicyOfStack = "mesh.policy.stack."
	// Restricted lists the ranges that a container reaches only if its AllowTo has a range within them.
	Restricted = "mesh.policy.restricted"
)

// OfPolicy returns those labels of a service or a container that belong to network policy, or nil if there are none.
func OfPolicy(labels map[string]string) map[string]string {
	var out map[string]string
	for _, l := range []string{AllowFrom, AllowTo, Policy} {
		if v, found := labels[l]; found {
			if out == nil {
				out = map[string]string{}
			}
			out[l] = v
		}
	}
	return out
}
