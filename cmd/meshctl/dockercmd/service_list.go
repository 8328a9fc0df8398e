package dockercmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/cli/command/service"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/docker/cli/opts"
	"github.com/fvbommel/sortorder"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label/publish"
)

// serviceRow has the fields of Docker's list of services, in the order of its JSON.
type serviceRow struct {
	formatter.HeaderContext                `json:"-"`
	ID, Image, Mode, Name, Ports, Replicas string
}

// ShowAddresses makes `service ls` and `stack services` show where a port is open. Docker's commands always print a star.
func ShowAddresses(dockerCLI command.Cli, all []*cobra.Command) {
	for group, name := range map[string]string{"service": "ls", "stack": "services"} {
		list := Find(Find(all, group).Commands(), name)
		dockers := list.RunE
		list.RunE = func(cmd *cobra.Command, args []string) error {
			filter, ok := cmd.Flags().Lookup("filter").Value.(*opts.FilterOpt)
			if !ok || IsSet(cmd, "quiet") {
				return dockers(cmd, args)
			}
			filters := filter.Value()
			for _, stack := range args {
				filters = filters.Add("label", convert.LabelNamespace+"="+stack)
			}
			found, err := dockerCLI.Client().ServiceList(cmd.Context(), client.ServiceListOptions{Filters: filters, Status: true})
			if err != nil {
				return err
			}
			if len(found.Items) == 0 { // it has the messages for that
				return dockers(cmd, args)
			}
			format := cmp.Or(cmd.Flags().Lookup("format").Value.String(), dockerCLI.ConfigFile().ServicesFormat, formatter.TableFormatKey)
			return writeServices(formatter.Context{Output: dockerCLI.Out(), Format: service.NewListFormat(format, false)}, found.Items)
		}
	}
}

func writeServices(out formatter.Context, services []swarm.Service) error {
	slices.SortFunc(services, func(a, b swarm.Service) int { return sortorder.NaturalCompare(a.Spec.Name, b.Spec.Name) })
	var head serviceRow
	head.Header = formatter.SubHeaderContext{"ID": "ID", "Name": "NAME", "Mode": "MODE", "Replicas": "REPLICAS", "Image": "IMAGE", "Ports": "PORTS"}
	return out.Write(&head, func(write func(formatter.SubContext) error) error {
		for _, s := range services {
			row := dockersRow(s)
			row.Ports = Ports(s)
			if asleep(s) {
				row.Replicas = report.Sleeping
			}
			if err := write(&row); err != nil {
				return err
			}
		}
		return nil
	})
}

// dockersRow returns the row that Docker would print. Its type for that is not exported.
func dockersRow(s swarm.Service) (row serviceRow) {
	var b bytes.Buffer // strings in memory cannot fail to be encoded and decoded
	_ = service.ListFormatWrite(formatter.Context{Output: &b, Format: formatter.JSONFormatKey}, client.ServiceListResult{Items: []swarm.Service{s}})
	_ = json.Unmarshal(b.Bytes(), &row)
	return row
}

// Ports describes the ports that a service publishes on all nodes, as in "127.0.0.1:6379->6379/tcp".
func Ports(s swarm.Service) string {
	byPlace := map[string][]swarm.PortConfig{}
	for _, p := range s.Endpoint.Ports {
		if p.PublishMode == swarm.PortConfigPublishModeIngress {
			for _, place := range placesOf(s, p.PublishedPort) {
				byPlace[place] = append(byPlace[place], p)
			}
		}
	}
	var texts []string
	for _, place := range slices.Sorted(maps.Keys(byPlace)) {
		s.Endpoint.Ports = byPlace[place]
		texts = append(texts, strings.ReplaceAll(dockersRow(s).Ports, "*", terminal.Printable(place)))
	}
	return strings.Join(texts, ", ")
}

// placesOf returns where a port may be open. Until an update is complete, the labels of the earlier version may still apply.
func placesOf(s swarm.Service, port uint32) []string {
	places := publish.Places(s.Spec.Labels, port)
	if old, u := s.PreviousSpec, s.UpdateStatus; old != nil && old.EndpointSpec != nil && u != nil &&
		(u.State == swarm.UpdateStateUpdating || u.State == swarm.UpdateStatePaused) &&
		slices.ContainsFunc(old.EndpointSpec.Ports, func(p swarm.PortConfig) bool { return p.PublishedPort == port }) {
		earlier := publish.Places(old.Labels, port)
		if earlier == nil || places == nil {
			return []string{"*"}
		}
		places = append(places, earlier...)
	}
	if places == nil {
		return []string{"*"}
	}
	slices.Sort(places)
	return slices.Compact(places)
}
