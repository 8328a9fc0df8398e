package system_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/wire"
)

// stream opens /events and returns a function that reads the next event.
func stream(r *apitest.Rig, query string) func() events.Message {
	r.T.Helper()
	client := *r.Client
	client.Timeout = 5 * time.Minute // for the whole stream, which may have many megabytes
	res, err := client.Get("http://docker/v1.51/events" + query)
	if err != nil || res.StatusCode != http.StatusOK {
		r.T.Fatalf("events: %v, %v", res, err)
	}
	r.T.Cleanup(func() { _ = res.Body.Close() })
	lines := bufio.NewScanner(res.Body)
	lines.Buffer(nil, 1<<20)
	return func() (m events.Message) {
		r.T.Helper()
		if !lines.Scan() {
			r.T.Fatalf("the stream ended: %v", lines.Err())
		}
		if err := json.Unmarshal(lines.Bytes(), &m); err != nil {
			r.T.Fatal(err)
		}
		return m
	}
}

func TestEventsAreMerged(t *testing.T) {
	r := apitest.New(t)
	next := stream(r, "")
	r.Engine.Events <- `{"Type":"container","Action":"start","Actor":{"ID":"c1"},"scope":"local"}`
	if m := next(); m.Type != "container" || m.Actor.ID != "c1" {
		t.Fatalf("got %+v", m)
	}
	r.Do("POST", "/services/create", `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}`).Want(201, "")
	if m := next(); m.Type != "service" || m.Action != "create" || m.Actor.Attributes["name"] != "web" || m.Scope != "swarm" || m.TimeNano == 0 {
		t.Fatalf("got %+v", m)
	}
	r.Do("DELETE", "/services/web", nil).Want(200, "")
	if m := next(); m.Action != "remove" {
		t.Fatalf("got %+v", m)
	}
	r.Engine.Events <- `{"Type":"container","Action":"die","Actor":{"ID":"c1"}}`
	if m := next(); m.Action != "die" {
		t.Fatalf("got %+v", m)
	}
}

// TestLongEventsAreShortened checks that an event with very long labels does not end the stream. The engine does not limit
// the labels of containers.
func TestLongEventsAreShortened(t *testing.T) {
	r := apitest.New(t)
	next := stream(r, "")
	many := strings.Builder{}
	for i := range 500_000 {
		fmt.Fprintf(&many, `"k%d":"v",`, i)
	}
	for name, labels := range map[string]string{
		"one label":  `"a":"` + strings.Repeat("x", 5<<20) + `",`,
		"escapes":    `"a":"` + strings.Repeat(`\"\u003c{`, 1<<20) + `",`,
		"characters": `"a":"x` + strings.Repeat("é", 3<<20) + `",`,
		"many":       `"image":"nginx","name":"web",` + many.String(),
	} {
		r.Engine.Events <- `{"status":"start","Type":"container","Action":"start","Actor":{"ID":"c1","Attributes":{` + labels + `"name":"web"}},"scope":"local","time":5,"timeNano":5000000000}`
		m := next()
		if m.Type != "container" || m.Action != "start" || m.Actor.ID != "c1" || m.Actor.Attributes["name"] != "web" || m.Scope != "local" || m.TimeNano != 5e9 {
			t.Fatalf("%s: got %.300v", name, m)
		}
		if a := m.Actor.Attributes["a"]; len(a) > 8<<10 || strings.ContainsRune(a, '\uFFFD') {
			t.Errorf("%s: the label has %d bytes: %.20q", name, len(a), a)
		}
		r.Engine.Events <- `{"Type":"container","Action":"die","Actor":{"ID":"c1"}}`
		if m := next(); m.Action != "die" {
			t.Fatalf("%s: got %.300v", name, m)
		}
	}
}

// TestLongPastEvents checks that a manager, which sorts past events in memory, does not hold all their labels there.
func TestLongPastEvents(t *testing.T) {
	r := apitest.New(t)
	event := `{"Type":"container","Action":"exec_create","Actor":{"ID":"c1","Attributes":{"a":"` + strings.Repeat("x", 1<<20) + `"}},"timeNano":5}`
	r.Engine.Past = slices.Repeat([]string{event}, 2)
	got := r.Do("GET", "/events?until=1", nil).Want(200, "").Body
	if n := strings.Count(string(got), "exec_create"); n != 2 || len(got) > 100<<10 {
		t.Errorf("%d events with %d bytes", n, len(got))
	}
}

// TestNetworkEventsHaveSwarmIDs checks that events of the engine's networks that represent networks of the swarm have the IDs
// and names of the swarm.
func TestNetworkEventsHaveSwarmIDs(t *testing.T) {
	r := apitest.New(t)
	r.Engine.Networks = append(r.Engine.Networks,
		map[string]any{"Name": "mesh", "Id": "localmesh", "Driver": "meshd", "Labels": map[string]string{"mesh.network": "ingressid"}, "Options": map[string]string{"mesh.mesh": "1"}},
		map[string]any{"Name": "front.frontid", "Id": "localfront", "Driver": "meshd", "Labels": map[string]string{"mesh.network": "frontid"}})
	next := stream(r, "")
	r.Engine.Events <- `{"Type":"network","Action":"connect","Actor":{"ID":"localmesh","Attributes":{"container":"c1","name":"mesh","type":"meshd"}}}`
	r.Engine.Events <- `{"Type":"network","Action":"connect","Actor":{"ID":"localfront","Attributes":{"container":"c1","name":"front.frontid","type":"meshd"}},"time":5}`
	if m := next(); m.Actor.ID != "frontid" || m.Actor.Attributes["name"] != "front" || m.Actor.Attributes["type"] != "overlay" || m.Actor.Attributes["container"] != "c1" || m.Time != 5 {
		t.Errorf("got %+v", m)
	}
	r.Engine.Events <- `{"Type":"network","Action":"connect","Actor":{"ID":"bridgeid","Attributes":{"name":"bridge","type":"bridge"}}}`
	if m := next(); m.Actor.ID != "bridgeid" || m.Actor.Attributes["type"] != "bridge" {
		t.Errorf("got %+v", m)
	}
}

func TestEventsAreFiltered(t *testing.T) {
	r := apitest.New(t)
	next := stream(r, "?filters="+url.QueryEscape(`{"type":{"secret":true}}`))
	r.Do("POST", "/configs/create", `{"Name":"c","Data":"aGk="}`).Want(201, "")
	r.Do("POST", "/secrets/create", `{"Name":"s","Data":"aGk="}`).Want(201, "")
	if m := next(); m.Type != "secret" || m.Actor.Attributes["name"] != "s" {
		t.Fatalf("got %+v", m)
	}
}

// TestPastEvents checks that past events of the engine and of the swarm are sent in order, and that no event is missing
// or sent twice between past and new events.
func TestPastEvents(t *testing.T) {
	r := apitest.New(t)
	engine := func(id string, at time.Time) string {
		return fmt.Sprintf(`{"Type":"container","Action":"start","Actor":{"ID":%q},"scope":"local","timeNano":%d}`, id, at.UnixNano())
	}
	stamp := func(at time.Time) string { return fmt.Sprintf("%d.%09d", at.Unix(), at.Nanosecond()) }
	for _, id := range []string{"a", "b", "c"} {
		r.Engine.Past = append(r.Engine.Past, engine(id, time.Now()))
		r.Do("POST", "/secrets/create", `{"Name":"`+id+`s","Data":"aGk="}`).Want(201, "")
	}
	middle := time.Now()
	all := stream(r, "?since="+stamp(middle.Add(-time.Hour))+"&filters="+url.QueryEscape(`{"type":["container","secret"]}`))
	for _, id := range []string{"a", "b", "c"} {
		if m := all(); m.Actor.ID != id {
			t.Fatalf("got %+v, want the start of %s", m, id)
		}
		if m := all(); m.Type != "secret" || m.Actor.Attributes["name"] != id+"s" {
			t.Fatalf("got %+v, want secret %ss", m, id)
		}
	}
	r.Engine.Events <- engine("d", time.Now())
	if m := all(); m.Actor.ID != "d" {
		t.Fatalf("got %+v, want the start of d", m)
	}
	r.Do("DELETE", "/secrets/as", nil).Want(204, "")
	if m := all(); m.Action != "remove" || m.Actor.Attributes["name"] != "as" {
		t.Fatalf("got %+v, want the removal of as", m)
	}

	get := func(query string) []string {
		t.Helper()
		var out []string
		for line := range strings.SplitSeq(strings.TrimSpace(string(r.Do("GET", "/events?"+query, nil).Want(200, "").Body)), "\n") {
			var m events.Message
			if json.Unmarshal([]byte(line), &m) == nil && m.Scope == "swarm" { // the fake engine ignores filters
				out = append(out, string(m.Type)+" "+string(m.Action)+" "+m.Actor.Attributes["name"])
			}
		}
		return out
	}
	secrets := "&filters=" + url.QueryEscape(`{"type":["secret"]}`)
	want := []string{"secret create as", "secret create bs", "secret create cs"}
	if got := get("until=" + stamp(middle) + secrets); !slices.Equal(got, want) {
		t.Errorf("until: got %q, want %q", got, want)
	}
	if got := get("since=" + stamp(middle) + "&until=" + stamp(time.Now()) + secrets); !slices.Equal(got, []string{"secret remove as"}) {
		t.Errorf("since: got %q, want only the removal", got)
	}
	if got := get("since=1&until=2"); len(got) != 0 {
		t.Errorf("in 1970: got %q, want none", got)
	}
	r.Do("GET", "/events?since=5&until=0", nil).Want(400, "cannot be after")
	r.Do("GET", "/events?since=5&until=4", nil).Want(400, "cannot be after")
	r.Do("GET", "/events?since=yesterday", nil).Want(400, "yesterday")
	r.Do("GET", "/events?filters=x", nil).Want(400, "filters")
}

// TestEngineGetsClientVersion checks that requests to the engine have the client's version. Older clients then get
// fields that are missing in newer versions, such as "status" in events.
func TestEngineGetsClientVersion(t *testing.T) {
	r := apitest.New(t)
	r.Engine.Version = wire.V(1, 52)
	for _, path := range []string{"/events?until=1", "/info", "/networks"} {
		for client, want := range map[string]string{"/v1.44": "/v1.44", "/v1.52": "/v1.52", "": ""} {
			r.Engine.Reset()
			r.Do("GET", client+path, nil).Want(200, "")
			if seen := r.Engine.Requests(); !slices.ContainsFunc(seen, func(s string) bool { return strings.HasPrefix(s, "GET "+want+path[:5]) }) {
				t.Errorf("GET %s%s: the engine got %q", client, path, seen)
			}
		}
	}
}
