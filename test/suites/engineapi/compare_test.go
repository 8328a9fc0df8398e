package engineapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// outcome has all that a request has led to, by names such as "status" or "body.Config.Image".
type outcome map[string]string

// chance has the values that the engine chooses anew each time.
var chance = []struct {
	pattern *regexp.Regexp
	word    string
}{
	{regexp.MustCompile(`\b[0-9a-f]{64}\b|\b[0-9a-f]{12}\b`), "<ID>"},
	{regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)|\w{3}, \d\d \w{3} \d{4} [\d:]+ GMT`), "<time>"},
	{regexp.MustCompile(`\b[0-9a-f]{2}(:[0-9a-f]{2}){4}:([0-35-9a-f][0-9a-f]|4[013-9a-f])\b`), "<MAC>"}, // not the one that is asked for
	{regexp.MustCompile(`(docker-import-|docker-builder|buildkit-mount)\d+`), "$1"},
	{regexp.MustCompile(`:\d+->`), ":<port>->"},
}

// changing are the fields whose values change by themselves.
var changing = regexp.MustCompile(`^body\.(NFd|NGoroutines|NEventsListener|\d+\.Status|Containers\.\d+\.Status|.*Items\.\d+\.Status)$`)

func (o outcome) set(name, value string, back *strings.Replacer) {
	for _, c := range chance {
		value = c.pattern.ReplaceAllString(value, c.word)
	}
	if !changing.MatchString(name) {
		o[name] = back.Replace(value)
	}
}

func (o outcome) setTree(name string, tree any, back *strings.Replacer) {
	switch tree := tree.(type) {
	case map[string]any:
		o[name] = "object"
		for key, member := range tree {
			o.setTree(name+"."+key, member, back)
		}
	case []any:
		o[name] = fmt.Sprint(len(tree), " elements")
		for i, element := range tree {
			o.setTree(fmt.Sprint(name, ".", i), element, back)
		}
	default:
		o.set(name, fmt.Sprintf("%#v", tree), back)
	}
}

// sortLists orders the lists that the engine makes of maps.
func sortLists(tree any) {
	switch tree := tree.(type) {
	case map[string]any:
		for _, member := range tree {
			sortLists(member)
		}
	case []any:
		key := func(v any) string {
			if o, ok := v.(map[string]any); ok {
				return fmt.Sprint(o["Name"], o["Path"])
			}
			return fmt.Sprint(v)
		}
		slices.SortStableFunc(tree, func(a, b any) int { return strings.Compare(key(a), key(b)) })
		for _, element := range tree {
			sortLists(element)
		}
	}
}

// try sends a request to a socket, and restores the scene.
func (s *scene) try(socket string, r request, now time.Time) outcome {
	filled, back := s.fill(r, now)
	res := send(s.t.Context(), socket, filled)
	o := outcome{"status": fmt.Sprint(res.status), "failure": res.failure}
	for name, values := range res.header {
		if !slices.Contains([]string{"Date", "Content-Length", "Connection"}, name) { // they describe the one connection
			o.set("header "+name, strings.Join(values, ","), back)
		}
	}
	var tree any
	switch {
	case r.path == "/events" && res.status == 200:
		o.set("body", withoutClusterEvents(res.body), back)
	case json.Unmarshal([]byte(res.body), &tree) == nil:
		tree = withoutCluster(r, tree)
		sortLists(tree)
		o.setTree("body", tree, back)
	case r.path == "/debug/pprof/" && res.status == 200: // it counts goroutines
		o["body"] = regexp.MustCompile(`\d+`).ReplaceAllString(res.body, "")
	case len(res.body) > 1<<16 || strings.HasPrefix(r.path, "/moby."): // protobuf has maps in any order
		o["body"] = fmt.Sprint(len(res.body), " bytes")
	default:
		o.set("body", res.body, back)
	}
	if r.method == "GET" || r.method == "HEAD" {
		return o
	}
	if strings.Contains(res.body, r.input) && strings.HasPrefix(r.path, "/containers/$running/attach") {
		call(s.t, s.engine, "POST /containers/front/wait", "", nil) // it has got its line
	}
	after := s.look()
	o.set("effect", after.String(), back)
	s.build(after)
	return o
}

// differences returns the names of what differs, except what the manual allows.
func differences(c circumstances, r request, engine, meshd outcome) (names []string) {
	all := maps.Clone(engine)
	maps.Copy(all, meshd)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		d := difference{c, r, name, engine, meshd}
		// 499 is the engine's error for a client that has closed its half, whatever the cause was. After a panic, it sends nothing.
		unanswered := engine["status"] == "499" || engine["failure"] == "no response"
		bothFailed := unanswered && meshd["status"] >= "400" && name != "effect"
		if engine[name] != meshd[name] && !bothFailed && !d.isAllowed() {
			names = append(names, name)
		}
	}
	if i := slices.Index(names, "status"); i >= 0 {
		names[0], names[i] = names[i], names[0]
	}
	return names
}

// compare returns a text about the first difference of a request, or "". kind is the same for similar differences.
func (s *scene) compare(c circumstances, r request) (kind, text string) {
	if r.path == "/images/prune" { // the scene cannot bring back what earlier requests have left
		call(s.t, s.engine, "POST /images/prune", "", nil)
	}
	now := time.Now()
	engine := s.try(s.engine, r, now)
	meshd := s.try(s.meshd, r, now)
	names := differences(c, r, engine, meshd)
	if len(names) == 0 {
		return "", ""
	}
	// The engine has races of its own, above all with a client that closes its half. meshd may give any response that the engine gives.
	for i := range 4 {
		again := r
		if i > 0 && r.manner == halfClose {
			again.manner = keepAlive
		}
		if len(differences(c, r, s.try(s.engine, again, now), meshd)) == 0 {
			return "", ""
		}
	}
	show := func(o outcome) string {
		return fmt.Sprintf("%.300q (%s %.200s)", o[names[0]], o["status"], o["body.message"])
	}
	kind = fmt.Sprint(r.method, " ", regexp.MustCompile(`^(/\w*).*?(/\w+)?$`).ReplaceAllString(r.path, "$1$2"), " ", names[0])
	return kind, fmt.Sprintf("%v\n\t%s: engine %s, meshd %s", r, names[0], show(engine), show(meshd))
}
