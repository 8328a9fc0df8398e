package api_test

import (
	"encoding"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/meshd/api/wire"
)

// requestFields returns the paths of all fields that clients can send for the swarm, nodes, services, networks and endpoints.
func requestFields() (out []string) {
	roots := map[reflect.Type]string{
		reflect.TypeFor[swarm.InitRequest]():         "init",
		reflect.TypeFor[swarm.JoinRequest]():         "join",
		reflect.TypeFor[swarm.UnlockRequest]():       "unlock",
		reflect.TypeFor[swarm.Spec]():                "swarm",
		reflect.TypeFor[swarm.NodeSpec]():            "node",
		reflect.TypeFor[swarm.ServiceSpec]():         "service",
		reflect.TypeFor[network.CreateRequest]():     "network",
		reflect.TypeFor[network.ConnectRequest]():    "connect",
		reflect.TypeFor[network.DisconnectRequest](): "disconnect",
		reflect.TypeFor[network.EndpointSettings]():  "endpoint",
	}
	var walk func(t reflect.Type, path string)
	walk = func(t reflect.Type, path string) {
		switch k := t.Kind(); {
		case k == reflect.Pointer, k == reflect.Slice, k == reflect.Map:
			walk(t.Elem(), path)
		case k != reflect.Struct, t.NumField() == 0, t.Implements(reflect.TypeFor[encoding.TextMarshaler]()), roots[t] != "" && roots[t] != path:
			out = append(out, path)
		default:
			for f := range t.Fields() {
				if f.Anonymous {
					walk(f.Type, path)
				} else {
					walk(f.Type, path+"."+f.Name)
				}
			}
		}
	}
	for t, name := range roots {
		walk(t, name)
	}
	return out
}

// support says what meshd does with some fields.
type support struct {
	// fields is the path of a struct, followed by names of its fields.
	fields string
	// test is folder.Function of the test that shows the effect.
	test string
	// body is JSON that is merged into a valid request. The error or the warning for it contains text.
	body, text string
	refused    bool
}

func effective(fields, test string) support { return support{fields: fields, test: test} }
func warned(fields, body, text string) support {
	return support{fields: fields, body: body, text: text}
}

// refused also applies to all fields below the named ones.
func refused(fields, body, text string) support {
	return support{fields: fields, body: body, text: text, refused: true}
}

// gaps returns the fields that are not in the table, and the fields and tests of the table that do not exist.
func gaps(fields []string, table []support) (out []string) {
	unlisted := slices.Clone(fields)
	for _, s := range table {
		names := strings.Fields(s.fields)
		for _, name := range names[1:] {
			path := names[0] + "." + name
			listed := func(field string) bool { return field == path || s.refused && strings.HasPrefix(field, path+".") }
			if unlisted = slices.DeleteFunc(unlisted, listed); !slices.ContainsFunc(fields, listed) {
				out = append(out, "there is no field "+path)
			}
		}
		if s.body == "" && !testExists(s.test) {
			out = append(out, "there is no test "+s.test)
		}
	}
	for _, field := range unlisted {
		out = append(out, field+" is not listed as effective, refused or warned of")
	}
	return out
}

// testExists reports whether a test or a subtest is in the sources. The linter finds subtests that nothing calls.
func testExists(name string) bool {
	folder, function, _ := strings.Cut(name, ".")
	declared := regexp.MustCompile(`(?m)^func ` + function + `\(t \*testing\.T`)
	files, _ := filepath.Glob("../../*/" + folder + "/*_test.go")
	deeper, _ := filepath.Glob("../../*/*/" + folder + "/*_test.go")
	ofRunner, _ := filepath.Glob("../../orchestrator/agent/runner/" + folder + "/*_test.go")
	return slices.ContainsFunc(slices.Concat(files, deeper, ofRunner), func(file string) bool {
		text, _ := os.ReadFile(file)
		return declared.Match(text)
	})
}

// sendField makes a request with the JSON merged into it. It returns the response in which a client would see an error or a warning.
func sendField(t *testing.T, kind, body string) apitest.Response {
	r := apitest.New(t)
	switch kind {
	case "service":
		r.Do("POST", "/networks/create", `{"Name":"net","Driver":"overlay"}`).Want(201, "")
		return r.Do("POST", "/services/create", spectest.With(t, body))
	case "network":
		req := network.CreateRequest{Name: "net", Driver: "overlay"}
		json.Unmarshal([]byte(body), &req)
		return r.Do("POST", "/networks/create", req)
	case "endpoint":
		r.Node.Plan, r.Engine.Version = membertest.PlanFor("att"), wire.V(1, 51)
		return r.Do("POST", "/containers/create", `{"NetworkingConfig":{"EndpointsConfig":{"att":`+body+`}}}`)
	}
	version := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil)).Version.Index
	if res := r.Do("POST", fmt.Sprint("/swarm/update?version=", version), body); res.Status != 200 {
		return res
	}
	return r.Do("GET", "/info", nil)
}

// TestNoFieldIsIgnored fails for a field that a new version of the API adds, until supportedFields says what meshd does with it.
func TestNoFieldIsIgnored(t *testing.T) {
	fields := slices.DeleteFunc(requestFields(), func(field string) bool { return slices.Contains(outputFields, field) })
	for _, gap := range gaps(fields, supportedFields()) {
		t.Error(gap)
	}
	for _, s := range supportedFields() {
		if s.body == "" {
			continue
		}
		kind := s.fields[:strings.IndexAny(s.fields, ". ")]
		if res := sendField(t, kind, s.body); (res.Status >= 400) != s.refused || !strings.Contains(string(res.Body), s.text) {
			t.Errorf("%+v: got %d %s", s, res.Status, res.Body)
		}
		if res := sendField(t, kind, "{}"); res.Status >= 400 || strings.Contains(string(res.Body), s.text) {
			t.Errorf("without %s: got %d %s", s.fields, res.Status, res.Body)
		}
	}
}

func TestGapsAreFound(t *testing.T) {
	got := gaps([]string{"a.Old", "a.Inner.New"}, []support{effective("a Old", "api.TestGaps"), effective("a Inner", "api.TestGapsAreFound")})
	want := []string{"there is no test api.TestGaps", "there is no field a.Inner", "a.Inner.New is not listed as effective, refused or warned of"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNamesAndLabelsSelect(t *testing.T) {
	r := apitest.New(t)
	version := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/node2", nil)).Version.Index
	r.Do("POST", fmt.Sprint("/nodes/node2/update?version=", version), `{"Name":"mark","Labels":{"mark":""},"Role":"worker","Availability":"active"}`).Want(200, "")
	r.Do("POST", "/networks/create", `{"Name":"mark","Labels":{"mark":""},"Driver":"overlay"}`).Want(201, "")
	r.Do("POST", "/services/create", spectest.With(t, `{"Name":"mark","Labels":{"mark":""}}`)).Want(201, "")
	for path, label := range map[string]string{"/nodes": "node.label", "/networks": "label", "/services": "label"} {
		for _, filter := range []string{"name", label} {
			for value, want := range map[string]bool{"mark": true, "other": false} {
				res := r.Do("GET", fmt.Sprintf(`%s?filters={%q:[%q]}`, path, filter, value), nil).Want(200, "")
				if strings.Contains(string(res.Body), `"mark"`) != want {
					t.Errorf("%s with %s=%s: %s", path, filter, value, res.Body)
				}
			}
		}
	}
}

func TestForcedDisconnect(t *testing.T) {
	r := apitest.New(t)
	const body = `{"Container":"gone","Force":true}`
	r.Do("POST", "/networks/ingressid/disconnect", body).Want(200, "")
	if got := r.Engine.TakeChanges(); !slices.Contains(got, body) {
		t.Errorf("the engine got %q, want %s", got, body)
	}
}
