package projects

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

type projectRow struct {
	terminal.NoHeader
	Name, Status string
}

// ListAll prints the stacks whose names match, as "docker compose ls" prints projects.
func ListAll(ctx context.Context, cli command.Cli, names *regexp.Regexp, o ListOptions) error {
	inStack := client.Filters{}.Add("label", convert.LabelNamespace)
	services, err := cli.Client().ServiceList(ctx, client.ServiceListOptions{Filters: inStack})
	if err != nil {
		return err
	}
	all, err := cli.Client().TaskList(ctx, client.TaskListOptions{Filters: inStack})
	if err != nil {
		return err
	}
	counts, tasks := map[string]map[string]int{}, replicasByService(all.Items)
	for _, service := range services.Items {
		s := Stack{cli, service.Spec.Labels[convert.LabelNamespace]}
		if counts[s.Name] == nil {
			counts[s.Name] = map[string]int{}
		}
		for _, t := range tasks[service.ID] {
			if r := s.rowOf(service, t); names.MatchString(s.Name) && o.shows(r, t) && !replaced(t, tasks[service.ID]) {
				counts[s.Name][r.State]++
			}
		}
	}
	rows := []formatter.SubContext{}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		var states []string
		for _, state := range slices.Sorted(maps.Keys(counts[name])) {
			states = append(states, fmt.Sprintf("%s(%d)", state, counts[name][state]))
		}
		if len(states) > 0 {
			rows = append(rows, &projectRow{Name: name, Status: strings.Join(states, ", ")})
		}
	}
	if o.Quiet {
		o.Format = "{{.Name}}"
	} else if o.Format == "json" { // unlike ps, one array
		return json.NewEncoder(cli.Out()).Encode(rows)
	}
	return terminal.WriteRows(cli.Out(), o.Format, "table {{.Name}}\t{{.Status}}", formatter.SubHeaderContext{"Name": "NAME", "Status": "STATUS"}, rows)
}
