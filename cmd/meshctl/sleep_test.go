package main

import (
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestSleepingService(t *testing.T) {
	s := newShop(t)
	s.want(0, "deploy")
	s.want(0, "services shop", "!sleeping")
	cache := *s.Control.Service("shop_cache")
	cache.Spec.Labels = map[string]string{store.StackLabel: "shop", "mesh.idle": "1m", "mesh.idle.wait": "1s"}
	cache.Sleep = &store.Sleep{Since: time.Now(), Stopped: true}
	task := membertest.RunningTask(&cache, 1)
	task.DesiredState, task.Status.State, task.Dormant = "ready", "ready", true
	s.Change(func(tx *store.Tx) error { tx.Update(&cache); tx.Create(task); return nil })

	s.As(access.User{Name: "eve", Role: access.Operator}).Do("POST", "/mesh/wake/shop_cache", nil).Want(403, "")
	s.As(access.User{Name: "eve", Role: access.Deployer, Stacks: []string{"other"}}).Do("POST", "/mesh/wake/"+task.ID, nil).Want(404, "")
	s.wantOf(1, "service exec shop_cache.2 true", "no running task")

	s.wantOf(0, "service ls", "sleeping", "0/2")
	s.want(0, "services shop", "sleeping")
	s.wantOf(0, "service ps shop_cache", "Sleeping")
	s.wantOf(0, "compose -p shop ps", "Sleeping")
	s.wantOf(0, "service inspect --pretty shop_cache shop_web", "shop_cache has been sleeping", "!shop_web has been")

	s.wantOf(1, "service exec "+task.ID+" true", "shop_cache did not wake within 1s")
	s.wantOf(0, "service ls", "0/1", "!sleeping")
}
