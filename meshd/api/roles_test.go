package api_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/images"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// tableUsers are the columns of roleTable, as ROLE or ROLE-STACK.
var tableUsers = strings.Fields("nobody viewer-shop operator-shop deployer-shop viewer-zebra operator-zebra deployer-zebra viewer operator deployer admin")

var expand = strings.NewReplacer("LABEL", `"Labels":{"`+store.StackLabel+`":"shop"}`,
	"TASK", `"TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}`,
	"DEVICE", `"Name":"new","Life":60000000000,"PublicKey":"`+strings.Repeat("B", 42)+`A="`).Replace

type roleRow struct {
	marks              string
	status             int // zero stands for any that is no refusal
	method, path, body string
}

func roleRows() (rows []roleRow) {
	for line := range strings.Lines(expand(roleTable)) {
		if f := strings.Fields(line); len(f) > 0 {
			status, _ := strconv.Atoi(f[5])
			rows = append(rows, roleRow{strings.Join(f[:5], ""), status, f[6], f[7], strings.Join(f[8:], " ")})
		}
	}
	for f := range slices.Chunk(strings.Fields(strings.ReplaceAll(adminTable, ",", "")), 2) {
		rows = append(rows, roleRow{marks: "----------y", method: f[0], path: f[1], body: "{"})
	}
	return rows
}

// withUploads adds the routes that need a store of images. No row gets far enough to call it.
func withUploads(c *api.Config) {
	c.Features = meshd.Machine{Images: images.Machine{Store: struct{ images.Store }{}}}.Features()
}

// team is a manager with the objects that the tables name, and a token for each restricted user.
type team struct {
	*apitest.Rig
	outside    *apitest.Rig
	tokens     map[string]string
	nodeWrites atomic.Int64
}

func newTeam(t *testing.T) *team {
	r := &team{Rig: shopAndZebra(t, withUploads), tokens: map[string]string{}}
	r.outside = r.As(access.User{})
	r.Engine.Registry = func(w http.ResponseWriter) { wire.Reply(w, 200, struct{}{}) }
	r.Engine.Built = map[string]string{"shop_web": "{}"}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Method != http.MethodGet && strings.HasPrefix(req.URL.Path, "/engine/") {
			r.nodeWrites.Add(1)
		}
		fmt.Fprint(w, `{"ContainerID":"box","Last":{"10.160.0.4":null,"10.160.0.9":null}}`)
	}))
	t.Cleanup(node.Close)
	r.Control.Tunnels = membertest.Tunnels{"node1id": node.Listener.Addr().String()}
	for _, name := range tableUsers[1 : len(tableUsers)-1] {
		parts := strings.Split(name, "-")
		added := r.Do("POST", accessapi.Add.Path, accessapi.AddCredential{Name: name, Role: parts[0], Stacks: parts[1:], Life: time.Hour})
		r.tokens[name] = apitest.Decode[report.Issued](added.Want(201, "")).Token
	}
	r.Do("POST", "/networks/create", expand(`{"Name":"shop_y",LABEL,"Driver":"overlay"}`)).Want(201, "")
	r.Do("POST", "/services/create", expand(`{"Name":"shop_y",LABEL,TASK}`)).Want(201, "")
	draft := report.DraftsPath + apitest.Decode[report.Draft](r.Do("POST", "/mesh/drafts/create", `{"Name":"shop"}`)).ID
	db := `{"Name":"shop_db",LABEL,"TaskTemplate":{"ContainerSpec":{"Image":"redis","Mounts":[{"Type":"volume","Source":"shop_x","Target":"/data"}]}}}`
	r.Do("POST", draft+"/services/create", expand(db)).Want(201, "")
	r.Do("POST", draft+"/commit", nil).Want(200, "")
	run := membertest.RunningTask(r.Control.Service("shop_y"), 1)
	run.ID, run.OneOff, run.Status.ContainerStatus = "oneoff", &store.OneOff{}, &swarm.ContainerStatus{ContainerID: "box"}
	r.Create(run, &store.Problem{ID: "crash", Subject: store.Subject{Kind: store.KindService, ID: "shopid", Name: "shop_x", Stack: "shop"}})
	r.Create(&store.Silence{ProblemID: "crash"}, &store.VolumeOp{ID: "copy", Action: store.BackUpVolumes, Volumes: []string{"shop_x"}})
	return r
}

// send returns the status of a user's request, and the beginning of an error.
func (r *team) send(user, method, path, body string) (int, string) {
	req, err := http.NewRequest(method, "http://docker"+fill(r.Rig, path), strings.NewReader(body))
	if err != nil {
		r.T.Fatal(err)
	}
	client := r.Client
	if user == "nobody" {
		client = r.outside.Client
	} else if user != "admin" {
		req.Header.Set("Authorization", "Bearer "+r.tokens[user])
	}
	res, err := client.Do(req)
	if err != nil {
		r.T.Fatal(err)
	}
	defer res.Body.Close()
	var text []byte
	if res.StatusCode >= 400 { // others may be streams
		text, _ = io.ReadAll(io.LimitReader(res.Body, 200))
	}
	return res.StatusCode, string(text)
}

// changes counts the writes to the store, the engine and the other node.
func (r *team) changes() (count uint64) {
	r.Control.Store().View(func(v *store.View) { count = v.Index() })
	writes := slices.DeleteFunc(r.Engine.Requests(), func(s string) bool { return strings.HasPrefix(s, "GET ") || strings.HasPrefix(s, "HEAD ") })
	return count + uint64(len(writes)) + uint64(r.nodeWrites.Load())
}

func TestEachRouteHasRoles(t *testing.T) {
	c := api.Config{Features: meshd.Machine{}.Features()}
	withUploads(&c)
	routes, covered := api.New(c).Routes(), map[int]bool{}
	for _, row := range roleRows() {
		path, _, _ := strings.Cut(row.path, "?")
		covered[slices.IndexFunc(routes, func(rt wire.Route) bool {
			return rt.Match(&http.Request{Method: row.method}, strings.Split(path, "/")[1:])
		})] = true
	}
	for i, rt := range routes {
		if !covered[i] {
			t.Errorf("%s needs a row in roleTable or adminTable", rt)
		}
	}
}

func TestRoles(t *testing.T) {
	r := newTeam(t)
	for _, row := range roleRows() {
		for i, user := range tableUsers {
			mark, before := row.marks[i], r.changes()
			want := map[byte]int{'y': row.status, '-': 403, '?': 404}[mark]
			if mark == '-' && user == "nobody" {
				want = 401
			}
			if got, text := r.send(user, row.method, row.path, row.body); got != want && (want != 0 || got == 401 || got == 403) {
				t.Errorf("%s %s as %s: got %d, want %d: %s", row.method, row.path, user, got, want, text)
			}
			if r.changes() == before {
				continue
			}
			if mark != 'y' {
				t.Errorf("%s %s as %s has changed something", row.method, row.path, user)
			}
			r = newTeam(t)
		}
	}
}

// No request for which a deployer is sent to the role admin passes with grants. Package allow tests the same for the fields of specs.
func TestRoleAdminIsAdvisedOnlyWhereNoGrantHelps(t *testing.T) {
	plain, granted, count := newTeam(t), newTeam(t), 0
	all := accessapi.Grants{
		Stack: "shop", Hosts: []string{"*"}, Ports: []string{"auto", "1-65535"}, Networks: []string{"zebra_x"}, Images: []string{"*"},
	}
	granted.Do("POST", accessapi.Grant.Path, all).Want(200, "")
	for _, row := range roleRows() {
		if row.marks[slices.Index(tableUsers, "deployer-shop")] == 'y' {
			continue
		}
		if _, text := plain.send("deployer-shop", row.method, row.path, row.body); strings.Contains(text, "admin") {
			count++
			if status, _ := granted.send("deployer-shop", row.method, row.path, row.body); status != 403 {
				t.Errorf("%s %s gets %d with grants, and otherwise: %s", row.method, row.path, status, text)
			}
		}
	}
	if count < 50 {
		t.Errorf("only %d refusals name an admin", count)
	}
}

// What a user may not send stays refused with another spelling of its path, and below the user's own draft.
func TestRolesOnOtherPaths(t *testing.T) {
	r := newTeam(t)
	created := r.Do("POST", "/mesh/drafts/create", `{"Name":"zebra"}`, "Authorization", "Bearer "+r.tokens["deployer-zebra"]).Want(201, "")
	draft, before := report.DraftsPath+apitest.Decode[report.Draft](created).ID, r.changes()
	for _, user := range []string{"nobody", "deployer-zebra"} {
		for _, row := range roleRows() {
			if row.marks[slices.Index(tableUsers, user)] == 'y' {
				continue
			}
			path, query, _ := strings.Cut(row.path, "?")
			refused := func(path string, statuses ...int) {
				if got, text := r.send(user, row.method, path+"?"+query, row.body); !slices.Contains(statuses, got) {
					t.Errorf("%s %s as %s: got %d, want one of %d: %s", row.method, path, user, got, statuses, text)
				}
			}
			for _, other := range []string{
				"/v1.44" + path, "/" + path + "/", accessapi.ListIssuers.Path + "/../../.." + path,
				"/_ping/%2e%2e" + strings.ReplaceAll(path, "/", "%2f"), strings.ToUpper(path),
			} {
				refused(other, 401, 403, 404)
			}
			refused("/v1.44/v1.44"+path, 400, 401, 403, 404)
			if path != "/commit" { // a draft has its own
				refused(draft+path, 400, 401, 403, 404)
			}
		}
	}
	for user, want := range map[string]int{"nobody": 401, "operator-zebra": 403, "deployer-shop": 410, "deployer": 410, "deployer-zebra": 200} {
		if got, text := r.send(user, "GET", draft+"/services", ""); got != want {
			t.Errorf("the draft as %s: got %d, want %d: %s", user, got, want, text)
		}
	}
	if r.changes() != before {
		t.Error("a refused request has changed something")
	}
}
