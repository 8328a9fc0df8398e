package main

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

// become sends further commands as a user, and returns that user's rig.
func (s shop) become(role access.Role, stacks ...string) *apitest.Rig {
	as := s.As(access.User{Name: string(role), Role: role, Stacks: stacks})
	s.t.Setenv(client.EnvOverrideHost, "unix://"+as.Socket)
	return as
}

// savePlain writes a stack that needs no grant.
func (s shop) savePlain(version, more string) {
	s.saveFiles("key", "secret-"+version, "stack.yaml", `
version: "3.9"
volumes: {b_c: {}, zz: {}}
secrets: {key: {file: key}}
services:
  web: {image: "web:`+version+`", secrets: [key], volumes: ["zz:/z", "b_c:/data"], environment: [B=1, A=2], extra_hosts: ["h:192.0.2.9"]}
  `+more)
}

func TestRolesWithDockersClients(t *testing.T) {
	for name, binary := range apitest.Clients(t) {
		t.Run(name, func(t *testing.T) {
			docker, s := apitest.NewCLI(t, binary), shopWithRegistry(t)
			deploy := []string{"stack", "deploy", "-c", "stack.yaml", "shop"}
			docker.Rig = s.become(access.Deployer, "shop")
			for _, version := range []string{"1", "2"} {
				s.savePlain(version, "")
				docker.Run(0, deploy...)
			}
			docker.Want(1, "--role deployer --stack other", "stack", "deploy", "-c", "stack.yaml", "other")
			docker.Rig = s.become(access.Operator, "shop")
			docker.Run(0, "service", "rollback", "-d", "shop_web")
			docker.Run(0, "service", "scale", "-d", "shop_web=3")
			docker.Run(0, "service", "update", "-d", "--force", "shop_web")
			if got := s.Control.Service("shop_web").Spec; *got.Mode.Replicated.Replicas != 3 || got.TaskTemplate.ForceUpdate != 1 {
				t.Errorf("the service was not scaled and restarted: %+v", got)
			}
			docker.Want(1, "role deployer", "service", "update", "-d", "--force", "--env-add", "C=3", "shop_web")
			docker.Want(1, "role deployer", "stack", "rm", "shop")
			docker.Rig = s.become(access.Deployer, "shop")
			docker.Want(0, "Removing network shop_default", "stack", "rm", "shop")
		})
	}
}

func TestRolesWithDrafts(t *testing.T) {
	s := shopWithRegistry(t)
	s.become(access.Deployer, "shop")
	s.savePlain("1", "cache: {image: cache}")
	s.want(2, "diff", "shop_default", "shop_cache")
	s.want(0, "deploy")
	s.Create(membertest.RunningTask(s.Control.Service("shop_cache"), 1))
	s.savePlain("2", "")
	s.want(2, "diff --prune", "shop_cache.1")
	s.want(0, "deploy --prune")
	unchanged := s.frozen()
	s.savePlain("3", "root: {image: cache, cap_add: [SYS_ADMIN]}")
	s.want(1, "deploy", "was not changed")
	s.become(access.Deployer, "other")
	s.want(1, "rollback shop", "not found")
	s.wantOf(1, "secret update shop_key key", "not found")
	s.wantOf(1, "service rm shop_web", "not found")
	s.become(access.Viewer, "shop")
	s.want(0, "history shop", "deployer")
	s.want(1, "rollback shop", "role operator")
	unchanged()
	s.become(access.Operator, "shop")
	s.want(0, "rollback --detach shop", "shop_cache")
	s.become(access.Deployer, "shop")
	s.want(0, "rm shop")
	s.Change(func(tx *store.Tx) error { tx.Remove(tx.Tasks()[0]); return nil }) // as the leader would; "compose down" waits for that
	s.saveProject(`db: {volumes: ["data:/data"]}`)
	s.wantOf(0, "compose up -d")
	s.wantOf(0, "compose down", "shop_db")
}

func TestDeployerCannotReachWhatAnAdminHasAdded(t *testing.T) {
	s := shopWithRegistry(t)
	s.savePlain("1", "root: {image: cache, cap_add: [SYS_ADMIN], secrets: [key]}")
	s.want(0, "deploy")
	s.become(access.Deployer, "shop")
	s.wantOf(0, "service update -d --force shop_root")
	s.wantOf(1, "service update -d --args sh shop_root", "admin")
	s.wantOf(1, "secret update shop_key stack.yaml", "shop_root")
	s.become(access.Admin)
	s.savePlain("1", "root: {image: cache}")
	s.want(0, "deploy")
	s.wantOf(0, "service create -d --name hidden --secret shop_key cache")
	as := s.become(access.Deployer, "shop", "other")
	as.Do("POST", "/mesh/policy/stack/deny?name=other", nil).Want(http.StatusOK, "")
	defer s.frozen()()
	as.Do("POST", "/mesh/policy/stack/allow?name=other", nil).Want(http.StatusForbidden, "loosening")
	as.Do("POST", "/mesh/policy/stack/deny?name=third", nil).Want(http.StatusForbidden, "--stack third")
	s.wantOf(1, "service rollback -d shop_root", "admin")
	s.want(1, "rollback shop", "admin")
	s.wantOf(1, "secret update shop_key stack.yaml", "admin", "!hidden")
	s.wantOf(1, "service update -d --label-add "+store.StackLabel+"=other shop_web", "changing the label")
	s.wantOf(1, "secret create shop_new key", "without the label")
	s.wantOf(1, "secret create -l "+store.StackLabel+"=shop new key", "must begin with shop_")
	s.wantOf(1, "service create -d --name hidden cache", "another stack's service")
	as.Do("POST", "/networks/create", `{"Name":"shop_x"}`).Want(http.StatusForbidden, "overlay")
	as.Do("DELETE", "/networks/bridge", nil).Want(http.StatusNotFound, "")
	as.Do("DELETE", "/networks/ingress", nil).Want(http.StatusForbidden, "")
	s.As(access.User{Role: access.Deployer, Credential: "removed"}).Do("DELETE", "/services/shop_web", nil).Want(http.StatusUnauthorized, "")
}

func TestVolumeStaysWithTheFirstStack(t *testing.T) {
	s := shopWithRegistry(t)
	create := func(status int, stack, volume string) {
		t.Helper()
		s.wantOf(status, "service create -d --name "+stack+"_"+store.NewID()+" -l "+store.StackLabel+"="+stack+" --mount dst=/v,src="+volume+" cache")
	}
	s.savePlain("1", "")
	s.want(0, "deploy") // by an admin, as before the upgrade
	s.Create(&store.Volume{Name: "shop_b_c", NodeID: "node1id"}, &store.Volume{Name: "shop_byhand1", NodeID: "node1id"},
		&store.Repository{Path: "p", Volume: "shop_saved"})
	as := s.become(access.Deployer, "shop")
	create(0, "shop", "shop_b_slot{{.Task.Slot}}")
	s.want(0, "rm shop")
	for _, taken := range []string{"shop_byhand1", "shop_byhand{{.Task.Slot}}", "shop_saved", "other_x"} {
		create(1, "shop", taken)
	}
	s.wantOf(0, "volume ls --all-nodes", "shop_b_c", "!byhand")
	for _, action := range []string{"export", "backup", "restore"} {
		as.Do("POST", "/mesh/volumes/shop_byhand1/"+action+"?node=node1", "{}").Want(http.StatusNotFound, "in your stacks")
	}
	s.Change(func(tx *store.Tx) error {
		next := *tx.Cluster()
		next.BackupTarget = &store.BackupTarget{Folder: t.TempDir()}
		tx.Update(&next)
		n := *tx.Node("node1id")
		n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, store.Plugin(capability.VolumeOps))
		tx.Update(&n)
		return nil
	})
	as.Do("POST", "/mesh/volumes/shop_b_c/import?dry-run=1", nil).Want(http.StatusOK, "node1")
	op := apitest.Decode[volumesapi.VolumeOp](as.Do("POST", "/mesh/volumes/shop_b_c/backup", nil).Want(http.StatusCreated, ""))
	s.become(access.Deployer, "shop_b").Do("POST", volumesapi.CancelOperation.For(op.ID).Path, nil).Want(http.StatusNotFound, "")
	as.Do("POST", volumesapi.CancelOperation.For(op.ID).Path, nil).Want(http.StatusOK, "")
	for _, role := range []access.Role{access.Deployer, access.Admin} {
		s.become(role)
		for _, taken := range []string{"shop_b_c", "shop_b_c.old-1", "shop_b_slot7"} {
			create(1, "shop_b", taken)
		}
		create(0, "shop_b", "shop_b_d")
	}
	s.become(access.Deployer, "shop")
	create(1, "shop", "shop_b_d")
	create(0, "shop", "shop_b_slot{{.Task.Slot}}")
	s.want(0, "deploy")
}

func TestRolesWithLimitsCommandsAndProblems(t *testing.T) {
	s := shopWithRegistry(t)
	s.Create(&store.Stack{Name: "shop", MaxReplicas: 3}, &store.Problem{ID: "own", Subject: store.Subject{Stack: "shop"}}, &store.Problem{ID: "other"})
	as := s.become(access.Deployer, "shop")
	s.savePlain("1", "cache: {image: cache}")
	s.want(0, "deploy")
	res, err := as.Client.Post("http://docker/mesh/services/shop_web/run", "application/json", strings.NewReader("{}"))
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("a one-off command got %v, %v", res, err)
	}
	defer res.Body.Close()
	s.wantOf(0, "service update -d --replicas 0 --force --update-failure-action rollback shop_cache")
	as = s.become(access.Operator, "shop")
	s.wantOf(1, "service scale -d shop_web=2", "would have 4") // with the command, and the cache after a rollback
	s.wantOf(1, "volume ls", "volume ls --all-nodes", "!--role admin")
	s.wantOf(1, "doctor", "problem ls")
	as.Do("GET", "/containers/json", nil).Want(http.StatusForbidden, "stack ps")
	as.Do("POST", "/mesh/services/shop_web/run", "{}").Want(http.StatusForbidden, "")
	as.Do("POST", "/services/shop_cache/update?version=1&rollback=previous", "{}", "X-Registry-Auth", "eyJ1c2VybmFtZSI6ImEiLCJwYXNzd29yZCI6ImIifQ==").Want(http.StatusForbidden, "login")
	for _, action := range []string{"silence", "unsilence"} {
		as.Do("POST", report.ListProblems.Path+"/own/"+action, `{"For":"1h"}`).Want(http.StatusOK, "")
		as.Do("POST", report.ListProblems.Path+"/other/"+action, `{"For":"1h"}`).Want(http.StatusNotFound, "")
	}
}

func TestDraftBelongsToItsCreatorAndStack(t *testing.T) {
	s := shopWithRegistry(t)
	own, other := s.become(access.Deployer), s.As(access.User{Name: "other", Role: access.Deployer})
	create := func(r *apitest.Rig) apitest.Response {
		return r.Do("POST", report.DraftsPath+"create", report.DraftRequest{Name: "shop"})
	}
	var path string
	for range 10 {
		path = report.DraftsPath + apitest.Decode[report.Draft](create(own).Want(http.StatusCreated, "")).ID
	}
	create(own).Want(http.StatusServiceUnavailable, "unfinished")
	create(other).Want(http.StatusCreated, "")
	other.Do("DELETE", path, nil)
	other.Do("POST", path+"/commit", nil).Want(http.StatusGone, "")
	own.Do("POST", path+"/secrets/create", `{"Name":"x_y","Data":"eA==","Labels":{"`+store.StackLabel+`":"x"}}`).Want(http.StatusForbidden, "")
	own.Do("POST", path+"/commit", nil).Want(http.StatusOK, "")
}

func TestDeployerReachesOnlyTheVolumesOfItsStack(t *testing.T) {
	s := shopWithRegistry(t)
	s.Change(func(tx *store.Tx) error {
		n := *tx.Node("node1id")
		n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, store.Plugin(capability.VolumeOps))
		tx.Update(&n)
		return nil
	})
	create := func(stack, name, mount string) {
		s.wantOf(0, "service create -d --name "+stack+"_"+name+" -l "+store.StackLabel+"="+stack+" --mount dst=/v,src="+mount+" cache")
	}
	s.become(access.Deployer, "shop")
	for _, name := range []string{"own", "lent", "host", "unreported"} {
		create("shop", name, "shop_"+name)
		s.wantOf(0, "service rm shop_"+name)
	}
	s.become(access.Admin)
	create("shop_eu", "db", "shop_eu_db")
	create("bank", "reader", "shop_lent,ro")
	create("shop", "guest", "bank_data")
	create("shop", "viewer", "shop_external,ro")
	create("shop", "nfs", "shop_nfs,volume-opt=type=nfs")
	const bound = 1 // the checksum of options such as o=bind,device=/etc
	s.Create(&store.Volume{Name: "shop_host", NodeID: "node1id", Options: bound}, &store.Repository{Path: "p", Volume: "shop_saved"})
	foreign := []string{"shop_eu_db", "shop_eu_db.old-1", "shop_gone_db", "shop_external", "bank_data", "shopping_db", "shop"}
	for _, name := range append(foreign, "shop_own", "shop_own.old-1", "shop_lent") {
		s.Create(&store.Volume{Name: name, NodeID: "node1id"})
	}
	as := s.become(access.Deployer, "shop")
	unchanged := s.frozen()
	for _, name := range append(foreign, "shop_host", "shop_saved", "shop_nfs", "shop_eu_new", "shop_new.old-1") {
		for _, prefix := range []string{"/volumes/", "/mesh/nodes/node1/volumes/"} {
			as.Do("GET", prefix+name, nil).Want(http.StatusNotFound, "in your stacks")
			as.Do("DELETE", prefix+name+"?force=1", nil).Want(http.StatusNotFound, "in your stacks")
		}
		as.Do("POST", "/mesh/volumes/"+name+"/import?replace=1", "archive").Want(http.StatusForbidden, "")
		as.Do("POST", "/mesh/volumes/"+name+"/restore", `{"As":"shop_copy"}`).Want(http.StatusNotFound, "in your stacks")
		if name != "shop_nfs" { // its name is free, and only the operation is refused
			as.Do("POST", "/mesh/volumes/shop_own/restore", `{"As":"`+name+`"}`).Want(http.StatusForbidden, "")
		}
	}
	as.Do("DELETE", "/volumes/shop_unreported", nil).Want(http.StatusNotFound, "in your stacks")
	as.Do("DELETE", "/volumes/shop_lent", nil).Want(http.StatusForbidden, "outside the stack")
	as.Do("POST", "/mesh/volumes/shop_lent/import?replace=1", "archive").Want(http.StatusForbidden, "outside the stack")
	as.Do("POST", "/mesh/volumes/shop_new/import?dry-run=1", nil).Want(http.StatusOK, "node1")
	s.become(access.Deployer).Do("POST", "/mesh/volumes/my_app_db/import", "archive").Want(http.StatusForbidden, "")
	if unchanged(); slices.ContainsFunc(s.Engine.Requests(), func(r string) bool { return strings.Contains(r, "/volumes/") }) {
		t.Errorf("the engine has got %q", s.Engine.Requests())
	}
	for _, name := range []string{"shop_own", "shop_own.old-1"} {
		as.Do("DELETE", "/volumes/"+name, nil).Want(http.StatusNoContent, "")
	}

	// An import takes a new name for good.
	upload, err := as.Client.Post("http://docker/mesh/volumes/shop_us_db/import", "application/x-tar", strings.NewReader("archive"))
	if err != nil || upload.StatusCode != http.StatusAccepted {
		t.Fatal(upload, err)
	}
	defer upload.Body.Close()
	s.become(access.Deployer, "shop_us").Do("POST", "/mesh/volumes/shop_us_db/import?dry-run=1", nil).Want(http.StatusForbidden, "")
	s.become(access.Deployer, "shop")
	create("shop", "us", "shop_us_db")
}
