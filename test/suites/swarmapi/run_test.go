package swarmapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

type object = map[string]any

const manager, worker = 0, 1

var roles = [2]string{"manager", "worker"}

// run is one sequence on one cluster.
type run struct {
	cluster
	*rand.Rand
	t           *testing.T
	index, seed int
	// seen has each field of the responses by step and path.
	seen map[string]string
	// aliases has pairs of what differs between clusters by nature, such as an ID, and the word that stands for it.
	aliases []string
	undo    []func()
	// remark begins the names of the following inspections.
	remark string
}

func newRun(t *testing.T, c cluster, index, seed int, rng *rand.Rand) *run {
	r := &run{cluster: c, Rand: rng, t: t, index: index, seed: seed, seen: map[string]string{}}
	r.aliases = []string{r.prefix(), "", r.subnet(), "subnet."}
	for node, name := range roles {
		_, info := r.call(node, "GET /info", nil)
		r.alias(text(info, "Swarm.NodeID"), name)
	}
	return r
}

// prefix begins the names of objects, since two of the clusters share their engines.
func (r *run) prefix() string { return fmt.Sprintf("%s%d-", r.name, r.seed) }
func (r *run) subnet() string { return fmt.Sprintf("172.%d.%d.", 24+r.index, r.seed%250) }

func (r *run) alias(id, word string) {
	if len(id) >= 12 {
		r.aliases = append(r.aliases, id, "<"+word+">", id[:12], "<short "+word+">")
	}
}

// call sends a request such as "GET /info".
func (r *run) call(node int, request string, body any) (status int, response any) {
	client := http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", r.sockets[node])
		},
	}}
	var sent bytes.Buffer
	if body != nil {
		json.NewEncoder(&sent).Encode(body)
	}
	method, path, _ := strings.Cut(request, " ")
	req, _ := http.NewRequestWithContext(r.t.Context(), method, "http://docker/v1.52"+path, &sent)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "panel")
	res, err := client.Do(req)
	if err != nil {
		r.t.Errorf("seed %d, %s: %v", r.seed, r.name, err)
		return 0, nil
	}
	defer res.Body.Close()
	decoder := json.NewDecoder(res.Body)
	decoder.UseNumber()
	decoder.Decode(&response) // many have no body
	return res.StatusCode, response
}

// do is like call, and records the status. The texts of errors are only shown.
func (r *run) do(step string, node int, request string, body any) (response any, ok bool) {
	status, response := r.call(node, request, body)
	if r.seen[step+": status"] = fmt.Sprint(status); status >= 400 {
		r.seen[step+": status"] += " " + text(response, "message")
	}
	return response, status > 0 && status < 300
}

// look records all fields of an inspection.
func (r *run) look(step string, node int, path string) any {
	step = r.remark + step
	response, ok := r.do(step, node, "GET "+path, nil)
	if ok {
		r.record(step+": ", response)
	}
	return response
}

// create returns the ID of a new object, or "". It is removed at the end.
func (r *run) create(node int, kind, name string, body any) string {
	response, _ := r.do("create "+name, node, "POST /"+kind+"/create?name="+r.prefix()+name, body)
	id := text(response, "Id") + text(response, "ID")
	if r.alias(id, name); id != "" {
		r.undo = append(r.undo, func() { r.remove(node, kind, id) })
	}
	return id
}

// remove waits for the users of an object to go.
func (r *run) remove(node int, kind, id string) {
	r.await("the removal of "+kind+" "+id, func() bool {
		status, _ := r.call(node, "DELETE /"+kind+"/"+id+"?force=1", nil)
		return status < 300 || status == http.StatusNotFound
	})
}

func (r *run) await(what string, done func() bool) {
	err := eventually.Within(time.Minute).Try(func() error {
		if !done() {
			return fmt.Errorf("seed %d, %s: still waiting for %s", r.seed, r.name, what)
		}
		return nil
	})
	if err != nil {
		r.t.Error(err)
	}
}

func (r *run) cleanUp() {
	for _, undo := range slices.Backward(r.undo) {
		undo()
	}
}

// at returns the value at a path such as "Spec.Name", or nil.
func at(v any, path string) any {
	for field := range strings.SplitSeq(path, ".") {
		o, _ := v.(object)
		v = o[field]
	}
	return v
}

func text(v any, path string) string {
	s, _ := at(v, path).(string)
	return s
}

// chance has the values that each run chooses for itself.
var chance = []struct {
	pattern *regexp.Regexp
	word    string
}{
	{regexp.MustCompile(`(?s)-----BEGIN.*|SWMTKN-.*|^[A-Za-z0-9+/]{28,}={1,2}$|^M[A-Za-z0-9+/]{27,}$`), "<key>"},
	{regexp.MustCompile(`\b[12]\d{3}-\d\d-\d\dT[\d:.]+Z`), "<time>"},
	{regexp.MustCompile(`^/var/lib/meshd-lab/.*|^/(var/)?run/docker/netns/.*`), "<path>"},
	{regexp.MustCompile(`\b([0-9a-f]{64}|[0-9a-z]{25})\b`), "<ID>"},
	{regexp.MustCompile(`\b[0-9a-f]{12}\b`), "<short ID>"},
	{regexp.MustCompile(`^[0-9a-f][26ae](:[0-9a-f]{2}){5}$`), "<MAC>"},
	{regexp.MustCompile(`\b(10|198|172)\.\d+\.\d+\.\d+\b`), "<IPv4>"},
	{regexp.MustCompile(`\bfd[0-9a-f]{2}:[0-9a-f:]+`), "<IPv6>"},
	{regexp.MustCompile(`^Up .*`), "Up"},
	{regexp.MustCompile(`^4\d{3}$`), "<VNI or port>"},
	{regexp.MustCompile(`subnet\.\d\d?\b`), "<low in subnet>"},
}

// counters are fields whose numbers each run chooses for itself.
var counters = regexp.MustCompile(`\b(Index|Pid|PID|Created|PublishedPort|PublicPort|HostPort)$`)

func (r *run) plain(s string) string {
	s = strings.NewReplacer(r.aliases...).Replace(s)
	for _, c := range chance {
		if s != ownMAC {
			s = c.pattern.ReplaceAllString(s, c.word)
		}
	}
	return s
}

// record notes the leaves of a value. An empty list or map is one, since it differs from null for scripts.
func (r *run) record(path string, v any) {
	switch v := v.(type) {
	case object:
		for name, field := range v {
			if name = r.plain(name); strings.HasSuffix(path, ".Networks") { // until its start, Docker keeps the ID that the client has sent
				name = strings.Trim(name, "<>")
			}
			r.record(path+"."+name, field)
		}
		if len(v) > 0 {
			return
		}
	case []any:
		if strings.HasSuffix(path, ".Plugins") { // a set
			for _, p := range v {
				r.seen[path+"."+text(p, "Type")+"."+text(p, "Name")] = "yes"
			}
			return
		}
		if strings.HasSuffix(path, ".Ports") { // in any order
			key := func(p any) string { return fmt.Sprint(at(p, "PrivatePort"), text(p, "IP")) }
			slices.SortStableFunc(v, func(a, b any) int { return strings.Compare(key(a), key(b)) })
		}
		for i, item := range v {
			r.record(fmt.Sprintf("%s[%d]", path, i), item)
		}
		if len(v) > 0 {
			return
		}
	}
	value := r.plain(fmt.Sprint(v))
	if counters.MatchString(path) && value != "" && value != "0" {
		value = "<number>"
	}
	r.seen[path] = value
}
