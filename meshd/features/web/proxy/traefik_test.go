package proxy

import (
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/traefik"
	"github.com/meshd/meshd/test/support/eventually"
)

var traefikProgram = flag.String("traefik.compare", "", "the Traefik program that has to give the responses of testdata/traefik.txt too")

// traefikTable is the content of testdata/traefik.txt, with a running task for each service.
type traefikTable struct {
	services []traefik.Service
	tasks    map[string]routing.Task
	problems map[string][]string
	requests []string
}

func TestLabelsForTraefik(t *testing.T) {
	t.Parallel()
	table := readTraefikTable(t)
	state := routing.State{ACME: routing.ACME{Directory: routing.Internal}}
	for name, r := range traefik.Translate(table.services, traefik.Config{Mode: traefik.On}) {
		state.Services = append(state.Services, routing.Service{ID: name, Name: name, Labels: r.Labels, Tasks: []routing.Task{table.tasks[name]}})
		want, all := table.problems[name], strings.Join(r.Problems, "\n")
		if len(want) != len(r.Problems) || slices.ContainsFunc(want, func(p string) bool { return !strings.Contains(all, p) }) {
			t.Errorf("%s has the problems %q, want %q", name, r.Problems, want)
		}
	}
	n := newNode(t)
	n.put(state)
	table.check(n, ">~")
}

func TestLabelsMeanTheSameInTraefik(t *testing.T) {
	if *traefikProgram == "" {
		t.Skip("make test-long STEP=traefik runs this test")
	}
	table := readTraefikTable(t)
	api := httptest.NewServer(table)
	defer api.Close()
	n := &node{t: t, http: freeAddress(t), https: freeAddress(t)}
	cmd := exec.CommandContext(t.Context(), *traefikProgram, "--global.checknewversion=false", "--global.sendanonymoususage=false",
		"--entrypoints.web.address="+n.http, "--entrypoints.websecure.address="+n.https, "--entrypoints.websecure.http.tls=true",
		"--entrypoints.vpn.address="+freeAddress(t),
		"--providers.swarm.endpoint=tcp://"+api.Listener.Addr().String(), "--providers.swarm.exposedbydefault=false")
	cmd.Stdout = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	for _, url := range []string{"http://a.example/", "https://a.example/"} {
		eventually.True(t, "Traefik has read the labels", func() bool { return slices.Contains(responseWords(n, url), "200") })
	}
	table.check(n, ">")
}

func readTraefikTable(t *testing.T) *traefikTable {
	text, err := os.ReadFile("testdata/traefik.txt")
	if err != nil {
		t.Fatal(err)
	}
	auth := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Remote-User", r.Header.Get("X-Forwarded-Host")+r.Header.Get("X-Forwarded-Uri"))
		if r.Header.Get("Cookie") != "ok" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	t.Cleanup(auth.Close)
	table := &traefikTable{tasks: map[string]routing.Task{}, problems: map[string][]string{}}
	var s traefik.Service
	for line := range strings.SplitSeq(strings.ReplaceAll(string(text), "AUTH", auth.URL), "\n") {
		k, v, _ := strings.Cut(line, "=")
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			s = table.addService(t, strings.Trim(line, "[]"))
		case line[0] == '!':
			table.problems[s.Name] = append(table.problems[s.Name], line[2:])
		case line[0] == '>' || line[0] == '~':
			table.requests = append(table.requests, line)
		case line[0] == 'r':
			s.Labels["traefik.http.routers."+s.Name+k[1:]] = v
		case line[0] == 'm':
			s.Labels["traefik.http.middlewares"+k[1:]] = v
		case v == "":
			delete(s.Labels, k)
		default:
			s.Labels[k] = v
		}
	}
	return table
}

func (table *traefikTable) addService(t *testing.T, name string) traefik.Service {
	one := task(t, name, func(w http.ResponseWriter, r *http.Request) {
		for k, v := range r.Header {
			w.Header()["Got-"+k] = v
		}
		maps.Copy(w.Header(), http.Header{"Task": {name + r.RequestURI}, "X-Powered-By": {"task"}})
	})
	addr := one.Forwards[80]
	one.Forwards[addr.Port()] = addr
	s := traefik.Service{Name: name, Labels: map[string]string{
		"traefik.enable": "true", "traefik.http.services." + name + ".loadbalancer.server.port": fmt.Sprint(addr.Port()),
	}}
	table.services, table.tasks[name] = append(table.services, s), one
	return s
}

// ServeHTTP is the part of Docker's API from which Traefik reads the services. All tasks are on loopback.
func (table *traefikTable) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Api-Version", "1.44")
	var services []string
	for _, s := range table.services {
		labels, _ := json.Marshal(s.Labels)
		services = append(services, fmt.Sprintf(`{"ID":%q,"Spec":{"Name":%[1]q,"Labels":%s}}`, s.Name, labels))
	}
	fmt.Fprint(w, map[string]string{
		"version":  `{"ApiVersion":"1.44"}`,
		"services": "[" + strings.Join(services, ",") + "]",
		"networks": `[{"Id":"n","Name":"n"}]`,
		"tasks":    `[{"ID":"t","Status":{"State":"running"},"NetworksAttachments":[{"Network":{"ID":"n"},"Addresses":["127.0.0.1/8"]}]}]`,
	}[path.Base(r.URL.Path)])
}

// check sends the requests whose lines begin with one of marks.
func (table *traefikTable) check(n *node, marks string) {
	for _, line := range table.requests {
		if !strings.Contains(marks, line[:1]) {
			continue
		}
		request, want, _ := strings.Cut(line[2:], " => ")
		var got []string
		eventually.True(n.t, "there is a certificate for "+request, func() bool {
			got = responseWords(n, request)
			return got != nil && !slices.Contains(got, "Retry-After=10")
		})
		for word := range strings.FieldsSeq(want) {
			if word, absent := strings.CutPrefix(word, "-"); slices.Contains(got, word) == absent {
				n.t.Errorf("%s\ngot %q", line, got)
			}
		}
	}
}

// responseWords describes the response to a request of the table, or returns nil if there is none.
func responseWords(n *node, request string) []string {
	parts := strings.Fields(request)
	req, _ := http.NewRequest(http.MethodGet, parts[0], nil)
	for _, h := range parts[1:] {
		k, v, _ := strings.Cut(h, ":")
		req.Header.Set(k, v)
	}
	client := n.client()
	defer client.CloseIdleConnections()
	client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	res, err := client.Do(req)
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	words := []string{strconv.Itoa(res.StatusCode), res.Header.Get("Task")}
	if slices.Contains([]int{403, 404, 418}, res.StatusCode) {
		words = append(words, "refused")
	} else if res.StatusCode/100 == 3 {
		words = append(words, "redirect")
	}
	for k, v := range res.Header {
		words = append(words, k+"="+strings.ReplaceAll(strings.Join(v, ","), " ", "_"))
	}
	return words
}
