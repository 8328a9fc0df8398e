package main

import (
	"net/http"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/orchestrator/store"
)

const stackFlag = " -l " + store.StackLabel + "="

func TestOpenRollbackGivesOperatorsNothing(t *testing.T) {
	s := shopWithRegistry(t)
	s.savePlain("1", "")
	s.want(0, "deploy")
	s.Create(&store.Deploy{ID: "rollback", Stack: "shop", Number: 2, Open: true, Restores: 1})
	part := s.Control.Store().Within(scope.Scope{User: access.User{Role: access.Operator}})
	err := store.Transact(t.Context(), part, s.Control, func(tx *store.Tx) error { tx.Remove(tx.ServiceByName("shop_web")); return nil })
	if !errdefs.IsPermissionDenied(err) {
		t.Errorf("an operator removes a service: got %v, want a refusal", err)
	}
}

func TestLongerStackAdoptsNothing(t *testing.T) {
	s := shopWithRegistry(t)
	s.Create(&store.Credential{ID: "ci", Stacks: []string{"shop"}}, &store.Trust{Name: "next", Stacks: []string{"shop_next"}})
	s.saveFiles("key", "guessed", "other", "unknown")
	s.become(access.Deployer, "shop")
	s.wantOf(1, "secret create"+stackFlag+"shop shop_next_c key", "reserved")
	s.wantOf(0, "secret create"+stackFlag+"shop shop_b_c key")
	s.wantOf(0, "config create"+stackFlag+"shop shop_b_c key")
	s.wantOf(0, "network create -d overlay --label "+store.StackLabel+"=shop shop_b_c")
	s.become(access.Admin)
	defer s.frozen()()
	for _, c := range [][3]string{
		{"secrets", "file: key", "belongs to stack shop"}, {"secrets", "file: other", "belongs to stack shop"},
		{"configs", "file: key", "belongs to stack shop"}, {"networks", "", "already exists"},
	} {
		s.saveFiles("stack.yaml", c[0]+": {c: {"+c[1]+"}}\nservices: {web: {image: cache, "+c[0]+": [c]}}")
		s.wantOf(1, "stack deploy -d -c stack.yaml shop_b", c[2])
	}
}

func TestSecretsOfOthersLookMissing(t *testing.T) {
	s := shopWithRegistry(t)
	s.Create(&store.Stack{Name: "shop", Hosts: []string{"shop.example"}})
	s.saveFiles("key", "data")
	s.wantOf(0, "secret create bank_key key")
	const create = "service create -d --name shop_web" + stackFlag + "shop -l mesh.http.host=shop.example -l mesh.http.auth="
	s.become(access.Deployer, "shop")
	for _, name := range []string{"bank_key", "bank_none"} {
		s.wantOf(1, create+name+" cache", "does not exist")
		s.wantOf(1, "secret create"+stackFlag+"shop "+name+" key", "must begin with")
		s.wantOf(1, "secret create"+stackFlag+"bank "+name+" key", "--stack bank")
	}
	s.become(access.Admin)
	s.wantOf(0, create+"bank_key cache")
	s.become(access.Deployer, "shop")
	s.wantOf(0, "service update -d --label-add mesh.http.port=81 shop_web")
}

func TestDeployerCannotFeedPrivilegedServices(t *testing.T) {
	s := shopWithRegistry(t)
	s.Create(&store.Stack{Name: "tools", Images: []string{"*"}})
	s.wantOf(0, "service create -d --cap-add SYS_ADMIN --name tools_agent"+stackFlag+"tools shop_agent")
	s.become(access.Deployer, "shop").Do("POST", "/build?t=shop_agent", nil).Want(http.StatusForbidden, "may not change")
}

func TestShortNameOnASharedNetwork(t *testing.T) {
	s, shared := shopWithRegistry(t), &store.Network{Ready: true}
	shared.ID, shared.Spec.Name = "sharedid", "shared"
	s.Create(shared, &store.Stack{Name: "shop", Networks: []string{shared.ID}})
	const file = "networks: {default: {name: shared, external: true}}\nservices:\n  web:\n    image: web:"
	s.saveFiles("stack.yaml", file+"1")
	s.wantOf(0, "stack deploy -d -c stack.yaml bank")
	s.become(access.Deployer, "shop")
	s.want(1, "deploy", "ask an admin to deploy it once")
	s.become(access.Admin)
	s.want(0, "deploy")
	s.become(access.Deployer, "shop")
	s.saveFiles("stack.yaml", file+"2")
	s.want(0, "deploy")
}
