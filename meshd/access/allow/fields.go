package allow

import (
	"cmp"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
)

// fieldTable has the decisions for Docker's types. A field that is free may have any value, and one that is checked has code in this
// package. The structs in both have rows of their own. All other fields must be empty.
var fieldTable = map[string]struct{ free, checked, admins string }{
	"swarm.Annotations":       {checked: "Name Labels"}, // package owner checks names
	"swarm.Driver":            {checked: "Name Options"},
	"swarm.ServiceSpec":       {free: "Annotations TaskTemplate Mode UpdateConfig RollbackConfig EndpointSpec"},
	"swarm.ServiceMode":       {checked: "Replicated Global ReplicatedJob GlobalJob"},
	"swarm.ReplicatedService": {checked: "Replicas"},
	"swarm.ReplicatedJob":     {checked: "MaxConcurrent TotalCompletions"},
	"swarm.UpdateConfig":      {free: "Parallelism Delay FailureAction Monitor MaxFailureRatio Order"},
	"swarm.EndpointSpec":      {free: "Mode Ports"},
	"swarm.PortConfig":        {free: "Name TargetPort PublishMode", checked: "Protocol PublishedPort"},
	"swarm.TaskSpec": {
		free: "ContainerSpec Resources RestartPolicy Placement Networks ForceUpdate", checked: "LogDriver Runtime",
		admins: "PluginSpec NetworkAttachmentSpec",
	},
	"swarm.ResourceRequirements":    {free: "Limits Reservations MemorySwappiness", checked: "SwapBytes"},
	"swarm.Limit":                   {free: "NanoCPUs Pids", checked: "MemoryBytes"},
	"swarm.Resources":               {checked: "NanoCPUs MemoryBytes", admins: "GenericResources"},
	"swarm.RestartPolicy":           {free: "Condition Delay MaxAttempts Window"},
	"swarm.Placement":               {free: "Constraints Preferences MaxReplicas Platforms"},
	"swarm.PlacementPreference":     {free: "Spread"},
	"swarm.SpreadOver":              {free: "SpreadDescriptor"},
	"swarm.Platform":                {free: "Architecture OS"},
	"swarm.NetworkAttachmentConfig": {checked: "Target Aliases DriverOpts"},
	"swarm.ContainerSpec": {
		free: `Command Args Env Dir User Groups Privileges Init StopSignal TTY OpenStdin ReadOnly Mounts StopGracePeriod Healthcheck Hosts
			DNSConfig Secrets Configs Isolation CapabilityDrop Ulimits`,
		checked: "Image Labels Hostname Sysctls CapabilityAdd OomScoreAdj",
	},
	"swarm.Privileges":                {free: "NoNewPrivileges Seccomp AppArmor", admins: "CredentialSpec SELinuxContext"},
	"swarm.SeccompOpts":               {checked: "Mode", admins: "Profile"},
	"swarm.AppArmorOpts":              {checked: "Mode"},
	"swarm.DNSConfig":                 {free: "Search Options", checked: "Nameservers"},
	"v1.HealthcheckConfig":            {free: "Test Interval Timeout StartPeriod StartInterval Retries"},
	"units.Ulimit":                    {free: "Hard Soft", checked: "Name"},
	"swarm.SecretReference":           {free: "File SecretName", checked: "SecretID"},
	"swarm.ConfigReference":           {free: "File ConfigName", checked: "ConfigID", admins: "Runtime"},
	"swarm.SecretReferenceFileTarget": {free: "Name UID GID Mode"},
	"swarm.ConfigReferenceFileTarget": {free: "Name UID GID Mode"},
	"mount.Mount": {
		free: "Target Consistency BindOptions VolumeOptions TmpfsOptions", checked: "Type Source ReadOnly", admins: "ImageOptions ClusterOptions",
	},
	"mount.BindOptions":   {free: "NonRecursive CreateMountpoint ReadOnlyForceRecursive", checked: "Propagation", admins: "ReadOnlyNonRecursive"},
	"mount.VolumeOptions": {free: "NoCopy Subpath DriverConfig", checked: "Labels"}, // the engine keeps a subpath inside its volume
	"mount.Driver":        {checked: "Name", admins: "Options"},
	"mount.TmpfsOptions":  {free: "SizeBytes Mode Options"},
	"swarm.NetworkSpec": {
		free: "Annotations IPv6Enabled Internal Attachable IPAMOptions Scope", checked: "DriverConfiguration", admins: "Ingress ConfigFrom",
	},
	"swarm.IPAMOptions": {free: "Configs", checked: "Driver"},
	"swarm.IPAMConfig":  {free: "Range Gateway", checked: "Subnet"},
	"swarm.SecretSpec":  {free: "Annotations Data Templating", admins: "Driver"}, // a template reads only the files of its task
	"swarm.ConfigSpec":  {free: "Annotations Data Templating"},
}

// The values that deployers may use in fields that are checked.
const (
	// Containers have these capabilities anyway. Stack files drop all, and add some of them again.
	capabilities = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"
	// The others raise the priority of a process.
	ulimits = "as core cpu data fsize locks memlock msgqueue nofile nproc rss sigpending stack"
	// The others make the engine open connections or files of the node.
	logDrivers = "json-file local journald none"
	logOptions = "max-size max-file compress mode max-buffer-size tag labels labels-regex env env-regex"
)

// ownSysctl matches the settings of a container's own namespaces.
var ownSysctl = regexp.MustCompile(`^(net\.|fs\.mqueue\.|kernel\.(shm|msg|sem$|domainname$))`)

// fields applies fieldTable to a value and all structs in it.
func (c *check) fields(v reflect.Value) {
	switch v = reflect.Indirect(v); {
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			c.fields(v.Index(i))
		}
	case v.Kind() == reflect.Struct && v.Type().PkgPath() != "net/netip":
		row := fieldTable[v.Type().String()]
		for i := range v.NumField() {
			f := reflect.Indirect(v.Field(i))
			if !f.IsValid() || f.IsZero() || (f.Kind() == reflect.Slice || f.Kind() == reflect.Map) && f.Len() == 0 {
				continue
			}
			if name := v.Type().Field(i).Name; among(name, row.free) || among(name, row.checked) {
				c.fields(f)
			} else {
				c.forAdmins("%s.%s", strings.TrimPrefix(v.Type().String(), "swarm."), name)
			}
		}
	}
}

// oneOf refuses a value that is neither empty nor in a list.
func (c *check) oneOf(field, value, list string) {
	if value != "" && !among(value, list) {
		c.forAdmins("%s %.80q", field, value)
	}
}

func containerOf(t *swarm.TaskSpec) *swarm.ContainerSpec {
	if t.ContainerSpec == nil {
		return &swarm.ContainerSpec{}
	}
	return t.ContainerSpec
}

func (c *check) spec(s *swarm.ServiceSpec) {
	rest := *s
	rest.TaskTemplate = swarm.TaskSpec{}
	c.fields(reflect.ValueOf(rest))
	c.labels(label.OnService, s.Labels, c.before.Labels)
	c.policy(s)
	c.template(&s.TaskTemplate)
}

func (c *check) template(t *swarm.TaskSpec) {
	c.fields(reflect.ValueOf(t))
	c.oneOf("Runtime", string(t.Runtime), "container")
	if d := t.LogDriver; d != nil && !reflect.DeepEqual(d, c.before.TaskTemplate.LogDriver) {
		c.oneOf("LogDriver", d.Name, logDrivers)
		for option := range d.Options {
			c.oneOf("LogDriver.Options", option, logOptions)
		}
	}
	for _, a := range t.Networks {
		c.attachment(a)
	}
	s := containerOf(t)
	c.labels(label.OnTask, s.Labels, containerOf(&c.before.TaskTemplate).Labels)
	c.kernel(s)
	for _, m := range s.Mounts {
		c.mount(m, s)
	}
	for _, ref := range s.Secrets {
		c.file("Secrets", ref.SecretID, ref.SecretName)
	}
	for _, ref := range s.Configs {
		c.file("Configs", ref.ConfigID, ref.ConfigName)
	}
	for _, a := range cmp.Or(s.DNSConfig, &swarm.DNSConfig{}).Nameservers { // the node sends the queries
		if a = a.Unmap().WithZone(""); !a.IsGlobalUnicast() || c.restricted(netip.PrefixFrom(a, a.BitLen())) {
			c.forAdmins("DNSConfig.Nameservers %s", a)
		}
	}
}

func (c *check) restricted(p netip.Prefix) bool {
	return slices.ContainsFunc(netpolicy.Restricted(c.v), func(r netip.Prefix) bool { return r.Contains(p.Addr()) && p.Bits() >= r.Bits() })
}

func (c *check) kernel(s *swarm.ContainerSpec) {
	for _, name := range s.CapabilityAdd {
		c.oneOf("CapabilityAdd", strings.TrimPrefix(strings.ToUpper(name), "CAP_"), capabilities)
	}
	for _, u := range s.Ulimits {
		c.oneOf("Ulimits", u.Name, ulimits)
	}
	for name := range s.Sysctls {
		if !ownSysctl.MatchString(name) {
			c.forAdmins("Sysctls %.80q", name)
		}
	}
	if s.OomScoreAdj < 0 {
		c.forAdmins("a negative OomScoreAdj")
	}
	if p := s.Privileges; p != nil {
		c.oneOf("Privileges.Seccomp", string(cmp.Or(p.Seccomp, &swarm.SeccompOpts{}).Mode), "default")
		c.oneOf("Privileges.AppArmor", string(cmp.Or(p.AppArmor, &swarm.AppArmorOpts{}).Mode), "default")
	}
}

// file checks a reference to a secret or a config. Those of earlier versions may have been removed.
func (c *check) file(field, id, name string) {
	if o, _ := c.v.Payload(id); o == nil && !c.stored || o != nil && !c.owns(o) {
		c.refuse("%s: %.80q not found in stack %s", field, name, c.stack)
	}
}

func (c *check) image(ref string) {
	if ref == "" || ref == containerOf(&c.before.TaskTemplate).Image {
		return
	}
	c.mayRun(ref)
	c.storedLogin(ref)
}
