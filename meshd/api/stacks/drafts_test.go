package stacks_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestDraftIgnoresStatusWrites(t *testing.T) {
	s := apitest.New(t)
	s.Do(http.MethodPost, "/services/create", `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web"}}}`).Want(http.StatusCreated, "")
	draft := report.DraftsPath + apitest.Decode[report.Draft](s.Do(http.MethodPost, report.DraftsPath+"create", `{"Name":"shop"}`)).ID
	web := *s.Control.Service("web")
	s.Do(http.MethodPost, fmt.Sprint(draft, "/services/web/update?version=", web.Version.Index), web.Spec).Want(http.StatusOK, "")
	web.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateCompleted}
	s.Control.Change(t, func(tx *store.Tx) error { tx.Update(&web); return nil })
	s.Do(http.MethodPost, draft+"/commit", nil).Want(http.StatusOK, "")
}
