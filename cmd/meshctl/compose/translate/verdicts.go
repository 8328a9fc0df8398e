package translate

import (
	"fmt"
	"maps"
	"reflect"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// verdict applies to a key that a stack cannot express, whatever its value.
type verdict struct {
	refused bool
	reason  string
}

var (
	noShares   = verdict{reason: "limit the processor with cpus"}
	ownAddress = verdict{reason: "the cluster chooses it"}
	ownRoute   = verdict{reason: "the cluster chooses the order of networks and the default route"}
	onWindows  = verdict{reason: "it is for Windows containers"}
	noModels   = verdict{true, "nodes have no Docker Model Runner; run the model as a service"}
)

// verdicts has the verdicts by type and field of compose-go.
var verdicts = map[string]verdict{
	"Project.Jobs":                             {true, "write a service with deploy.mode: replicated-job, and the label mesh.schedule for a schedule"},
	"Project.Models":                           noModels,
	"ContainerSpec.Models":                     noModels,
	"ContainerSpec.Annotations":                {reason: "tasks have only labels"},
	"ContainerSpec.BlkioConfig":                {reason: "the disk bandwidth of tasks is not limited"},
	"ContainerSpec.CgroupParent":               {true, "the task would escape the limits of that group; use cpus and mem_limit"},
	"ContainerSpec.CPUCount":                   onWindows,
	"ContainerSpec.CPUPercent":                 onWindows,
	"ContainerSpec.CredentialSpec":             onWindows,
	"ContainerSpec.CPURTPeriod":                noShares,
	"ContainerSpec.CPURTRuntime":               noShares,
	"ContainerSpec.CPUSet":                     noShares,
	"ContainerSpec.CPUShares":                  noShares,
	"ContainerSpec.DeviceCgroupRules":          {true, "name each device under devices"},
	"ContainerSpec.MacAddress":                 ownAddress,
	"ContainerSpec.OomKillDisable":             {reason: "use oom_score_adj"},
	"ContainerSpec.PullRefreshAfter":           {reason: "images are looked up during a deploy"},
	"ContainerSpec.StorageOpt":                 {true, "the task could fill the disk; set the option in the engines of the nodes"},
	"ContainerSpec.Umask":                      {true, "files could be more open than written; set it in the entrypoint"},
	"ContainerSpec.UseAPISocket":               {true, "mount /var/run/docker.sock, and pass logins as secrets"},
	"ContainerSpec.VolumeDriver":               {true, "set the driver of each volume"},
	"ServiceConfig.Develop":                    {reason: "files are not watched"},
	"ServiceConfig.Provider":                   {true, "nodes do not run plugins of Compose"},
	"ServiceConfig.PostStart":                  {true, "move the command to pre_start or to the entrypoint"},
	"ServiceConfig.PreStop":                    {true, "the task would stop without it; let the entrypoint run it on the stop signal"},
	"ServiceNetworkConfig.GatewayPriority":     ownRoute,
	"ServiceNetworkConfig.Priority":            ownRoute,
	"ServiceNetworkConfig.InterfaceName":       ownAddress,
	"ServiceNetworkConfig.LinkLocalIPs":        ownAddress,
	"ServiceNetworkConfig.MacAddress":          ownAddress,
	"ServiceNetworkConfig.UseServiceNameAlias": {reason: "a service has its name on all of its networks"},
	"ServicePortConfig.AppProtocol":            {reason: "for a route, use the label mesh.http.protocol"},
	"PreStartHook.PerReplica":                  {reason: "a step runs once for the whole service"},
}

// judgeKeys reports and removes the keys that have a verdict.
func (p *project) judgeKeys() { p.judge(reflect.ValueOf(p.Project), "") }

// judge searches a value. path is empty or ends with a dot.
func (p *project) judge(v reflect.Value, path string) {
	switch v.Kind() {
	case reflect.Pointer:
		p.judge(v.Elem(), path)
	case reflect.Slice:
		for i := range v.Len() {
			p.judge(v.Index(i), fmt.Sprint(path, i, "."))
		}
	case reflect.Map:
		keys := map[string]reflect.Value{}
		for key := range v.Seq() {
			keys[key.String()] = key
		}
		for _, name := range sorted(keys) {
			entry := reflect.New(v.Type().Elem()).Elem()
			entry.Set(v.MapIndex(keys[name]))
			p.judge(entry, path+name+".")
			v.SetMapIndex(keys[name], entry)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			switch verdict, found := verdicts[v.Type().Name()+"."+field.Name]; {
			case !field.IsExported() || keyOf(field) == "-" || value.IsZero() || value.Kind() == reflect.Map && value.Len() == 0:
			case field.Anonymous:
				p.judge(value, path)
			case !found:
				p.judge(value, path+keyOf(field)+".")
			case verdict.refused:
				p.refuse(path+keyOf(field), "is not supported: %s", verdict.reason)
			default:
				p.note(path+keyOf(field), "has no effect: %s", verdict.reason)
				value.SetZero()
			}
		}
	default:
	}
}

func keyOf(field reflect.StructField) string {
	key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
	return key
}

// trimHooks removes what compose-go has copied from a service to the steps of its pre_start, which inherit it anyway.
func (p *project) trimHooks() {
	p.each(func(s *service) {
		for i := range s.PreStart {
			s.trimHook(fmt.Sprint("pre_start.", i, "."), &s.PreStart[i].ContainerSpec)
		}
	})
}

func (s *service) trimHook(path string, step *types.ContainerSpec) {
	maps.DeleteFunc(step.Environment, func(name string, value *string) bool { return reflect.DeepEqual(value, s.Environment[name]) })
	for field, value := range reflect.ValueOf(step).Elem().Fields() {
		switch key := keyOf(field); key {
		case "command", "entrypoint", "image", "user", "working_dir", "environment":
		case "env_file", "label_file", "labels": // the service's are already resolved, and cannot be compared
			value.SetZero()
		default:
			if !value.IsZero() && !reflect.DeepEqual(value.Interface(), reflect.ValueOf(s.ContainerSpec).FieldByIndex(field.Index).Interface()) {
				s.refuse(path+key, "a step cannot differ from its service in this key: make it a service, and name it in depends_on")
			}
			value.SetZero()
		}
	}
}
