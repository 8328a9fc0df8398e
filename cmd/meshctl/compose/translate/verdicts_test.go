package translate

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
)

// handled lists the fields whose values this package, the loader or the conversion of stacks looks at.
var handled = map[string]string{
	"Project":       "Name Services Networks Volumes Secrets Configs",
	"ServiceConfig": "Name Profiles Deploy Restart Scale Attach ContainerName Extends ExternalLinks Links PreStart",
	"WorkloadSpec":  "Build DependsOn Expose HealthCheck Ports StdinOpen Tty",
	"ContainerSpec": `CapAdd CapDrop Cgroup CPUPeriod CPUQuota CPUS Command Configs Devices DNS DNSOpts DNSSearch DomainName Entrypoint
		Environment EnvFiles ExtraHosts GroupAdd Gpus Hostname Image Init Ipc Isolation Labels LabelFiles Logging MemLimit MemReservation
		MemSwapLimit MemSwappiness NetworkMode Networks OomScoreAdj Pid PidsLimit Platform Privileged PullPolicy ReadOnly Runtime Secrets
		SecurityOpt ShmSize StopGracePeriod StopSignal Sysctls Tmpfs Ulimits User UserNSMode Uts Volumes VolumesFrom WorkingDir`,
	"DeployConfig":            "Mode Replicas Labels UpdateConfig RollbackConfig Resources RestartPolicy Placement EndpointMode",
	"UpdateConfig":            "Parallelism Delay FailureAction Monitor MaxFailureRatio Order",
	"Resources":               "Limits Reservations",
	"Resource":                "NanoCPUs MemoryBytes Pids Devices GenericResources",
	"GenericResource":         "DiscreteResourceSpec",
	"DiscreteGenericResource": "Kind Value",
	"RestartPolicy":           "Condition Delay MaxAttempts Window",
	"Placement":               "Constraints Preferences MaxReplicas",
	"PlacementPreferences":    "Spread",
	"DeviceRequest":           "Capabilities Driver Count IDs Options",
	"DeviceMapping":           "Source Target Permissions",
	"EnvFile":                 "Path Required Format",
	"ExtendsConfig":           "File Service",
	"LoggingConfig":           "Driver Options",
	"UlimitsConfig":           "Single Soft Hard",
	"HealthCheckConfig":       "Test Timeout Interval Retries StartPeriod StartInterval Disable",
	"ServiceDependency":       "Condition Restart Required",
	"ServiceNetworkConfig":    "Aliases DriverOpts Ipv4Address Ipv6Address",
	"ServicePortConfig":       "Name Mode HostIP Target Published Protocol",
	"ServiceVolumeConfig":     "Type Source Target ReadOnly Consistency Bind Volume Tmpfs Image",
	"ServiceVolumeBind":       "SELinux Propagation CreateHostPath Recursive",
	"ServiceVolumeVolume":     "Labels NoCopy Subpath",
	"ServiceVolumeTmpfs":      "Size Mode",
	"ServiceVolumeImage":      "SubPath",
	"ServiceConfigObjConfig":  "Source Target UID GID Mode",
	"ServiceSecretConfig":     "Source Target UID GID Mode",
	"NetworkConfig":           "Name Driver DriverOpts Ipam External Internal Attachable Labels EnableIPv4 EnableIPv6",
	"IPAMConfig":              "Driver Config Options",
	"IPAMPool":                "Subnet Gateway IPRange AuxiliaryAddresses",
	"VolumeConfig":            "Name Driver DriverOpts External Labels",
	"SecretConfig":            "Name File Environment Content External Labels Driver DriverOpts TemplateDriver",
	"ConfigObjConfig":         "Name File Environment Content External Labels Driver DriverOpts TemplateDriver",
}

// notInSchema lists fields of the first format, which the loader refuses.
var notInSchema = []string{"ServiceConfig.Net", "WorkloadSpec.Dockerfile", "ContainerSpec.LogDriver", "ContainerSpec.LogOpt"}

func TestEachFieldHasAVerdict(t *testing.T) {
	unused := maps.Clone(verdicts)
	var visit func(reflect.Type)
	visit = func(of reflect.Type) {
		for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice || of.Kind() == reflect.Map {
			of = of.Elem()
		}
		if of.Kind() != reflect.Struct || of == reflect.TypeFor[types.BuildConfig]() { // the build judges its own keys
			return
		}
		for f := range of.Fields() {
			name := of.Name() + "." + f.Name
			switch delete(unused, name); {
			case !f.IsExported() || keyOf(f) == "-" || f.Name == "Extensions" || verdicts[name].reason != "" || slices.Contains(notInSchema, name):
			case f.Anonymous || slices.Contains(strings.Fields(handled[of.Name()]), f.Name):
				visit(f.Type)
			default:
				t.Errorf("%s has no verdict: translate it, or add it to verdicts", name)
			}
		}
	}
	visit(reflect.TypeFor[types.Project]())
	if len(unused) > 0 {
		t.Errorf("verdicts for fields that do not exist: %v", sorted(unused))
	}
}
