package spec

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
)

// TestValidateService merges the JSON of each case into the spec of a valid service.
func TestValidateService(t *testing.T) {
	const ok = ""
	container := func(fields string) string { return `{"TaskTemplate":{"ContainerSpec":{` + fields + `}}}` }
	template := func(fields string) string { return `{"TaskTemplate":{` + fields + `}}` }
	ports := func(list string) string { return `{"EndpointSpec":{"Ports":[` + list + `]}}` }
	for _, c := range []struct{ change, want string }{
		{`{}`, ok},
		{`{"Name":""}`, "name must be provided"},
		{`{"Name":"a.b"}`, "valid as a DNS name component"},
		{`{"Name":"-a"}`, "valid as a DNS name component"},
		{`{"Name":"a-b_c"}`, ok},
		{`{"Name":"` + strings.Repeat("a", 63) + `"}`, ok},
		{`{"Name":"` + strings.Repeat("a", 64) + `"}`, "63 characters or fewer"},
		{`{"Labels":{"mesh.lb":"leastconn","mesh.lb.affinity":"10m","mesh.lb.locality":"node"}}`, ok},
		{`{"Labels":{"mesh.lb":"fair"}}`, "mesh.lb=fair: must be one of"},
		{`{"Labels":{"mesh.vip":"10.0.0.300"}}`, `label mesh.vip=10.0.0.300: "10.0.0.300" must be an address`},
		{`{"Labels":{"mesh.stable-ip":"true"}}`, ok},
		{`{"Labels":{"mesh.stable-ip":"maybe"}}`, "must be true or false"},
		{`{"Labels":{"mesh.lb.locality":"node.labels.zone"}}`, ok},
		{`{"Labels":{"mesh.lb.locality":"node.labels."}}`, "as in node.labels.zone"},
		{`{"Labels":{"mesh.lb.locality":"node.labels.zone==a"}}`, "as in node.labels.zone"},
		{`{"Labels":{"mesh.lb.locality":"zone"}}`, "must be node or none"},
		{`{"Labels":{"mesh.rebalance":"often"}}`, `label mesh.rebalance: invalid value "often", must be auto`},
		{`{"Labels":{"mesh.fence":""}}`, "must be true or false"},
		{`{"Labels":{"mesh.ingress":"local"}}`, ok},
		{`{"Labels":{"mesh.fence":"sure"}}`, "must be true or false"},
		{`{"Labels":{"mesh.ingress":"near"}}`, "mesh.ingress=near: must be mesh, prefer, local or dsr"},
		{`{"Labels":{"mesh.publish":"eth1, 192.168.0.0/16,fd00::1"}}`, ok},
		{`{"Labels":{"mesh.publish":"192.168.0.0/33"}}`, "neither an interface nor an address nor a prefix"},
		{`{"Labels":{"mesh.publish":""}}`, "neither an interface"},
		{`{"Labels":{"mesh.publish.8080":"lo"}}`, "does not publish port 8080"},
		{`{"Labels":{"mesh.publish.8080":"lo"},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":8080}]}}`, ok},

		{template(`"Runtime":"attachment"`), "unsupported runtime"},
		{template(`"Runtime":"odd"`), "unsupported runtime"},
		{template(`"Runtime":"plugin"`), "plugin services"},
		{template(`"ContainerSpec":null`), "mismatched Runtime and *Spec fields"},
		{container(`"Image":""`), "image reference must be provided"},
		{container(`"Image":"Nginx"`), "is not a valid repository/tag"},
		{container(`"Image":"host:5000/a/b:tag"`), ok},
		{container(`"StopGracePeriod":-1`), "cannot be negative"},
		{container(`"Mounts":[{"Target":"/a"},{"Type":"volume","Target":"/a"}]`), "invalid MountType"},
		{container(`"Mounts":[{"Type":"volume","Target":"/a"},{"Type":"volume","Target":"/a/"}]`), "duplicate mount point"},
		{container(`"Mounts":[{"Type":"volume","Target":"a"}]`), "absolute path"},
		{container(`"Mounts":[{"Type":"bind","Source":"x","Target":"/a"}]`), "invalid bind mount source"},
		{container(`"Mounts":[{"Type":"tmpfs","Target":"/a"},{"Type":"bind","Source":"/x","Target":"/b"}]`), ok},
		{container(`"Healthcheck":{"Interval":1000}`), "Interval in HealthConfig"},
		{container(`"Healthcheck":{"Interval":1000000,"Retries":-1}`), "Retries"},
		{container(`"Secrets":[{"SecretID":"i","File":{"Name":"f"}}]`), "malformed secret reference"},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n"}]`), "no target provided"},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n","File":{"Name":"f"}},{"SecretID":"j","SecretName":"m","File":{"Name":"f"}}]`), "conflicting target: 'f'"},
		{container(`"Configs":[{"ConfigID":"i","ConfigName":"n","File":{"Name":"f"},"Runtime":{}}]`), "both File and Runtime"},
		{container(`"Configs":[{"ConfigID":"i","ConfigName":"n","Runtime":{}}]`), "credential specs"},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n","File":{"Name":"../f"}}]`), ok},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n","File":{"Name":".."}}]`), "is a directory"},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n","File":{"Name":"../../../f"}}],"Configs":[{"ConfigID":"j","ConfigName":"m","File":{"Name":"f"}}]`), "conflicting target"},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n","File":{"Name":"/run/secrets"}}]`), "is a directory"},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n","File":{"Name":"f","UID":"bob"}}]`), "invalid File.UID"},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n","File":{"Name":"/f"}}],"Configs":[{"ConfigID":"j","ConfigName":"m","File":{"Name":"f"}}]`), "conflicting target"},
		{container(`"Mounts":[{"Type":"tmpfs","Target":"/a"}],"Configs":[{"ConfigID":"j","ConfigName":"m","File":{"Name":"a"}}]`), "is also the target of a mount"},
		{container(`"Secrets":[{"SecretID":"i","SecretName":"n","File":{"Name":"/etc/key","UID":"7","GID":"8","Mode":256}}]`), ok},
		{container(`"Configs":[{"ConfigID":"i","ConfigName":"n"}]`), "no target provided"},

		{template(`"Resources":{"Limits":{"NanoCPUs":999999}}`), "invalid cpu value"},
		{template(`"Resources":{"Limits":{"NanoCPUs":9999999}}`), "invalid cpu value 0.009999999: Must be at least 0.01"},
		{template(`"Resources":{"Limits":{"NanoCPUs":10000000,"MemoryBytes":6291456}}`), ok},
		{template(`"Resources":{"Limits":{"MemoryBytes":6291455}}`), "invalid memory value 6291455: Must be at least 6MiB"},
		{template(`"Resources":{"Reservations":{"NanoCPUs":1000000,"MemoryBytes":4194304}}`), ok},
		{template(`"Resources":{"Reservations":{"MemoryBytes":4194303}}`), "invalid memory value 4194303: Must be at least 4MiB"},
		{template(`"Resources":{"Limits":{"Pids":-1}}`), ok},
		{template(`"RestartPolicy":{"Condition":"sometimes"}`), "RestartCondition"},
		{template(`"RestartPolicy":{"Delay":-1}`), "restart-delay"},
		{template(`"RestartPolicy":{"Window":-1}`), "restart-window"},
		{template(`"Placement":{"Constraints":["node.role=manager"]}`), "invalid placement constraint"},
		{template(`"Placement":{"Constraints":["unknown==x"]}`), ok},
		{template(`"Placement":{"Preferences":[{}]}`), "placement preference"},

		{`{"Mode":{"Replicated":{},"Global":{}}}`, "only one service mode"},
		{`{"Mode":{"Global":{}}}`, ok},
		{`{"Mode":{"ReplicatedJob":{}},"UpdateConfig":{}}`, "Jobs may not have an update config"},
		{`{"Mode":{"ReplicatedJob":{}}}`, ok},
		{container(`"Mounts":[{"Type":"npipe","Source":"a","Target":"/a"}]`), "is only for Windows"},
		{container(`"Mounts":[{"Type":"cluster","Source":"a","Target":"/a"}]`), "CSI"},
		{container(`"Mounts":[{"Type":"tmpfs","Target":"/a","BindOptions":{"Propagation":"shared"}}]`), "BindOptions are only valid for type bind"},
		{container(`"Mounts":[{"Type":"volume","Target":"/a","Consistency":"some"}]`), "Consistency"},
		{container(`"OomScoreAdj":1001`), "OomScoreAdj"},
		{container(`"Hosts":["10.1.1.1"]`), "Hosts"},
		{container(`"Hosts":["db 10.1.1.1"]`), "Hosts"},
		{container(`"Hosts":["10.1.1.1 db db.local"]`), ok},
		{container(`"Ulimits":[{"Name":"nofile","Soft":2,"Hard":1}]`), "Ulimits: nofile"},
		{container(`"Privileges":{"Seccomp":{"Mode":"some"}}`), "Seccomp.Mode"},
		{container(`"Privileges":{"Seccomp":{"Mode":"custom","Profile":"eA=="}}`), "Seccomp.Profile is not JSON"},
		{container(`"Privileges":{"Seccomp":{"Profile":"e30="}}`), "needs mode"},
		{container(`"Privileges":{"AppArmor":{"Mode":"some"}}`), "AppArmor.Mode"},
		{container(`"Labels":{"mesh.privileged":"perhaps"}`), "mesh.privileged"},
		{container(`"Labels":{"mesh.devices":"/dev/fuse"}`), ok},
		{`{"Labels":{"mesh.devices":"/dev/fuse"}}`, "--container-label"},
		{`{"TaskTemplate":{"Resources":{"SwapBytes":1}}}`, "no memory-limit was set"},
		{`{"TaskTemplate":{"Resources":{"Limits":{"MemoryBytes":8000000},"SwapBytes":-2}}}`, "SwapBytes"},
		{`{"TaskTemplate":{"Resources":{"MemorySwappiness":101}}}`, "MemorySwappiness"},
		{`{"Labels":{"mesh.schedule":"0 5 * * *"}}`, "is for jobs"},
		{`{"Labels":{"mesh.rebalance":"auto"}}`, ok},
		{`{"Labels":{"mesh.rebalance":"maybe"}}`, "mesh.rebalance"},
		{`{"Labels":{"mesh.history":"36h"}}`, ok},
		{`{"Labels":{"mesh.history":"forever"}}`, "mesh.history"},
		{`{"Mode":{"ReplicatedJob":{}},"Labels":{"mesh.schedule":"0 5 * *"}}`, "mesh.schedule"},
		{`{"Mode":{"GlobalJob":{}},"Labels":{"mesh.schedule":"0 5 * * *","mesh.schedule.concurrency":"replace"}}`, ok},
		{`{"Mode":{"ReplicatedJob":{"MaxConcurrent":0}}}`, "MaxConcurrent must be at least 1"},
		{`{"Mode":{"GlobalJob":{}},"TaskTemplate":{"Placement":{"MaxReplicas":1}}}`, "replicas-max-per-node"},
		{`{"Mode":{"Global":{}},"TaskTemplate":{"Placement":{"MaxReplicas":1}}}`, "replicas-max-per-node"},
		{`{"UpdateConfig":{"FailureAction":"shrug"}}`, "failure action"},
		{`{"UpdateConfig":{"Order":"random"}}`, "update order"},
		{`{"UpdateConfig":{"Delay":-1}}`, "update-delay"},
		{`{"UpdateConfig":{"MaxFailureRatio":2}}`, "maxfailureratio"},
		{`{"RollbackConfig":{"FailureAction":"rollback"}}`, ok},

		// Specs that every engine rejects.
		{container(`"Env":["A={{.Nope}}"]`), "Nope"},
		{container(`"Env":["{{.Nope}}"]`), "Nope"},
		{container(`"Env":["=x"]`), "Env"},
		{container(`"Env":["A"]`), ok},
		{container(`"Dir":"a"`), "must be an absolute path"},
		{container(`"Command":[""]`), "Command"},
		{container(`"Command":[""],"Args":["/a"]`), ok},
		{container(`"Hostname":"` + strings.Repeat("a", 65) + `"`), "longer than 64"},
		{container(`"Hostname":"{{.Node.Hostname}}-{{.Service.Name}}"`), ok},
		{container(`"StopSignal":"SIGX"`), "invalid signal: SIGX"},
		{container(`"StopSignal":"sigrtmin+3"`), ok},
		{container(`"StopSignal":"0"`), "invalid signal"},
		{container(`"CapabilityAdd":["CAP_NOPE"]`), `CapabilityAdd: unknown capability: "CAP_NOPE"`},
		{container(`"CapabilityDrop":[""]`), "CapabilityDrop"},
		{container(`"CapabilityAdd":["net_admin","CAP_BPF","ALL"],"CapabilityDrop":["all"]`), ok},
		{container(`"Ulimits":[{"Name":"nope","Soft":1,"Hard":1}]`), `unknown limit "nope"`},
		{container(`"Ulimits":[{"Name":"NOFILE","Soft":1,"Hard":-1}]`), ok},
		{container(`"Healthcheck":{"Test":["curl","a"]}`), "NONE, CMD or CMD-SHELL"},
		{container(`"Healthcheck":{"Test":["CMD"]}`), "needs a command"},
		{container(`"Healthcheck":{"Test":["NONE"]}`), ok},
		{container(`"Mounts":[{"Type":"volume","Source":"v","Target":"/a/.."}]`), "root of the container"},
		{container(`"Mounts":[{"Type":"volume","Target":"/a/{{.Node.ID}}"},{"Type":"volume","Target":"/a/{{.Service.ID}}"},{"Type":"volume","Target":"/a/{{.Task.ID}}"}]`), ok},
		{container(`"Mounts":[{"Type":"volume","Source":"/v","Target":"/a"}]`), "must not be an absolute path"},
		{container(`"Mounts":[{"Type":"volume","Source":"a/b","Target":"/a","VolumeOptions":{"DriverConfig":{"Name":"local"}}}]`), `invalid name "a/b" for a local volume`},
		{container(`"Mounts":[{"Type":"volume","Source":"a/b","Target":"/a","VolumeOptions":{"DriverConfig":{"Name":"glusterfs"}}}]`), ok},
		{container(`"Mounts":[{"Type":"volume","Target":"/a","ReadOnly":true}]`), "cannot be read-only"},
		{container(`"Mounts":[{"Type":"tmpfs","Target":"/a","TmpfsOptions":{"SizeBytes":-1}}]`), "SizeBytes"},
		{container(`"Mounts":[{"Type":"bind","Source":"/a","Target":"/a","BindOptions":{"Propagation":"odd"}}]`), "MountPropagation"},
		{container(`"Mounts":[{"Type":"bind","Source":"/a","Target":"/a","BindOptions":{"Propagation":"rslave"}}]`), ok},
		{`{"Labels":{"dir":"/srv"},"TaskTemplate":{"ContainerSpec":{"Mounts":[{"Type":"bind","Source":"{{.Service.Labels.dir}}/a","Target":"/a"}]}}}`, ok},

		{`{"EndpointSpec":{"Mode":"magic"}}`, "resolution mode"},
		{ports(`{"TargetPort":0}`), "invalid target port 0"},
		{ports(`{"TargetPort":80,"PublishedPort":70000}`), "invalid published port 70000"},
		{ports(`{"TargetPort":80,"Protocol":"icmp"}`), "invalid protocol"},
		{ports(`{"TargetPort":80,"PublishMode":"everywhere"}`), "invalid publish mode"},
		{ports(`{"TargetPort":80,"PublishedPort":80},{"TargetPort":81,"PublishedPort":80,"Protocol":"tcp"}`), "duplicate published ports"},
		{ports(`{"TargetPort":80,"PublishedPort":80},{"TargetPort":81,"PublishedPort":80,"PublishMode":"host"}`), "duplicate published ports"},
		{ports(`{"TargetPort":80,"PublishedPort":80},{"TargetPort":80,"PublishedPort":80,"Protocol":"udp"}`), ok},
		{ports(`{"TargetPort":80},{"TargetPort":80}`), ok},
		{`{"EndpointSpec":{"Mode":"dnsrr","Ports":[{"TargetPort":80}]}}`, "dnsrr"},
		{`{"Labels":{"mesh.protocol":"80/http"},"EndpointSpec":{"Mode":"dnsrr"}}`, "use endpoint mode vip"},
		{ports(`{"TargetPort":80,"PublishMode":"host"}`), ok},
		{ports(`{"TargetPort":80,"Protocol":"sctp","PublishMode":"host"}`), "SCTP cannot be published"},
		{ports(`{"TargetPort":80,"Protocol":"sctp"}`), "SCTP cannot be published"},
		{`{"EndpointSpec":{"Mode":"dnsrr","Ports":[{"TargetPort":80,"PublishedPort":8080,"PublishMode":"host"}]}}`, ok},
	} {
		err := ValidateService(spectest.With(t, c.change))
		switch {
		case c.want == ok && err != nil:
			t.Errorf("%s: %v", c.change, err)
		case c.want != ok && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: got %v, want %q", c.change, err, c.want)
		case err != nil && (fault.Of(err).Status < 400 || fault.Of(err).Status == 500):
			t.Errorf("%s: status %d", c.change, fault.Of(err).Status)
		}
	}
}

func TestNormalizeIsStable(t *testing.T) {
	var spec swarm.ServiceSpec
	if err := json.Unmarshal([]byte(spectest.Web), &spec); err != nil {
		t.Fatal(err)
	}
	Normalize(&spec)
	once, _ := json.Marshal(spec)
	Normalize(&spec)
	if twice, _ := json.Marshal(spec); string(once) != string(twice) {
		t.Errorf("the second call of Normalize changed %s to %s", once, twice)
	}
	full, _ := json.Marshal(WithDefaults(spec, swarm.UpdateOrderStopFirst))
	if again, _ := json.Marshal(spec); string(again) != string(once) {
		t.Errorf("WithDefaults changed its argument to %s", again)
	}
	if !strings.Contains(string(full), `"Monitor":5000000000`) {
		t.Errorf("defaults: %s", full)
	}
}

func TestValidatePools(t *testing.T) {
	const ok = ""
	for _, c := range []struct {
		pools string
		size  uint32
		want  string
	}{
		{"", 0, ok}, {"", 24, ok}, {"10.20.0.0/16", 24, ok}, {"10.20.0.0/16 10.30.0.0/24", 24, ok}, {"10.20.0.0/16 fd00::/56", 24, ok}, {"10.20.0.0/16", 0, ok},
		{"", 31, "invalid default-addr-pool-mask-length 31: a subnet of that size has no addresses for tasks; the maximum is 30"},
		{"10.20.0.0/16", 12, "invalid default-addr-pool 10.20.0.0/16: default-addr-pool-mask-length 12 does not fit"},
		{"10.20.0.1/16", 24, "it should be 10.20.0.0/16"},
		{"10.20.0.0/31", 0, "too small"}, {"fd00::/65", 24, "too small"},
		{"224.0.0.0/8", 24, "cannot be used for networks"}, {"127.0.0.0/8", 24, "cannot be used for networks"}, {"0.0.0.0/0", 24, "cannot be used for networks"},
		{"10.20.0.0/16 10.20.3.0/24", 24, "invalid default-addr-pool 10.20.3.0/24: it overlaps with pool 10.20.0.0/16"},
	} {
		var pools []netip.Prefix
		for p := range strings.FieldsSeq(c.pools) {
			pools = append(pools, netip.MustParsePrefix(p))
		}
		err := ValidateInit(swarm.InitRequest{ListenAddr: "0.0.0.0", DefaultAddrPool: pools, SubnetSize: c.size})
		if c.want == ok && err != nil || c.want != ok && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s size %d: got %v, want %q", c.pools, c.size, err, c.want)
		}
	}
}
