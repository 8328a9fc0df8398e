package engineapi

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// circumstances are those of the node that gets a request.
type circumstances struct {
	state string
	// newest is the minor number of the engine's version of the API.
	newest int
}

// The states of a node.
const (
	onManager = "on a manager"
	onWorker  = "on a worker"
	noQuorum  = "without a quorum"
	stopped   = "with meshd stopped"
	outside   = "outside a cluster"
)

// translated is the minor number of the version that meshd offers at least.
const translated = 52

type difference struct {
	circumstances
	request
	name          string
	engine, meshd outcome
}

func (d difference) says(text string) bool { return strings.Contains(d.meshd["body.message"], text) }

// allowed has the differences of each row in the manual's table.
var allowed = map[string]func(difference) bool{
	"headers": func(d difference) bool {
		return d.name == "header Server" || d.name == "header X-Request-Id" ||
			d.engine[d.name] == "" && slices.Contains([]string{"header Api-Version", "header Docker-Experimental", "header Ostype"}, d.name)
	},
	"paths": func(d difference) bool { return d.path == "/" && d.version != "" && d.meshd["status"] == "400" }, // the version is all
	"older engines": func(d difference) bool {
		if d.newest >= translated {
			return false
		}
		// A request without a version counts as one for the newest.
		newer := d.version == "" && (d.path == "/volumes/prune" || d.path == "/networks/create" && d.meshd["status"] == "409")
		return slices.Contains([]string{"header Api-Version", "body.ApiVersion", "body.MinAPIVersion"}, d.name) || d.manner == http2 || newer ||
			d.meshd["status"] == "400" && slices.Contains([]string{"/v1.11", "/v1.23", "/v1.99", "/v2.0"}, d.version)
	},
	"the cluster's part": func(d difference) bool { // see also withoutCluster
		return d.name == "header Swarm" || d.name == "header Warning" && d.path == "/networks" && d.state == noQuorum
	},
	"unknown networks": func(d difference) bool {
		unreachable := (d.state == noQuorum || d.state == stopped) && d.meshd["status"] == "503"
		return needsManager(d.request) && (unreachable || d.state != outside && d.says("invalid alias"))
	},
	"guards": func(d difference) bool {
		return d.path == "/volumes/prune" && (d.state == noQuorum || d.state == stopped) && d.says("nothing was pruned")
	},
}

func (d difference) isAllowed() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(allowed)), func(allows func(difference) bool) bool { return allows(d) })
}

// needsManager reports whether a request puts a container on a network whose name only a manager could know.
func needsManager(r request) bool {
	unknown := func(text string) bool { return strings.Contains(text, "nosuch") || strings.Contains(text, "$bridge4") }
	return r.path == "/containers/create" && unknown(r.body) || strings.HasSuffix(r.path, "/connect") && unknown(r.path)
}

// withoutCluster removes what describes the cluster from a response.
func withoutCluster(r request, tree any) any {
	is := func(field string, values ...any) func(any) bool {
		return func(item any) bool {
			o, _ := item.(map[string]any)
			return slices.Contains(values, o[field])
		}
	}
	list, isList := tree.([]any)
	o, _ := tree.(map[string]any)
	switch {
	case r.path == "/networks" && isList:
		return slices.DeleteFunc(list, is("Driver", "meshd", "overlay"))
	case r.path == "/version" && o["Components"] != nil:
		o["Components"] = slices.DeleteFunc(o["Components"].([]any), is("Name", "meshd"))
	case r.path == "/info" && o["Swarm"] != nil:
		warnings, _ := o["Warnings"].([]any)
		ours, _ := o["Swarm"].(map[string]any)["Warnings"].([]any)
		o["Warnings"] = append([]any{}, warnings[:len(warnings)-len(ours)]...)
		delete(o, "Swarm")
	}
	return tree
}

func withoutClusterEvents(stream string) string {
	return strings.Join(slices.DeleteFunc(strings.SplitAfter(stream, "\n"), func(line string) bool {
		return strings.Contains(line, `"scope":"swarm"`) || strings.Contains(line, `"type":"meshd"`) || strings.Contains(line, `"type":"overlay"`)
	}), "")
}

// The test of test/suites/swarmapi compares Rows with the manual.
func TestRowsAreAllowed(t *testing.T) {
	if got, want := slices.Sorted(maps.Keys(allowed)), slices.Sorted(slices.Values(Rows)); !slices.Equal(got, want) {
		t.Errorf("the comparison allows %q, want %q", got, want)
	}
}
