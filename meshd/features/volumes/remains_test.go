package volumes_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestRemainsNameMountsThatStay(t *testing.T) {
	r := apitest.New(t)
	create := func(name, mode, mounts string) string {
		body := `{"Name":"` + name + `","Mode":{"` + mode + `":{}},"TaskTemplate":{"ContainerSpec":{"Image":"app","Mounts":[` + mounts + `]}}}`
		return apitest.Decode[swarm.ServiceCreateResponse](r.Do(http.MethodPost, "/services/create", body).Want(http.StatusCreated, "")).ID
	}
	id := create("db", "Replicated", `{"Type":"bind","Source":"/srv/db","Target":"/db"},{"Type":"volume","Target":"/cache"},
		{"Type":"bind","Source":"/var/run/docker.sock","Target":"/s"},{"Type":"tmpfs","Target":"/tmp"}`)
	create("agent", "Global", `{"Type":"bind","Source":"/etc/agent","Target":"/a","ReadOnly":true}`)
	create("elsewhere", "Replicated", `{"Type":"bind","Source":"/srv/other","Target":"/o"}`)
	r.Change(func(tx *store.Tx) error {
		task := &store.Task{}
		task.ID, task.ServiceID, task.SpecVersion, task.Slot = "ended", id, tx.Service(id).SpecVersion, 1
		task.DesiredState, task.Status.State = swarm.TaskStateShutdown, swarm.TaskStateShutdown
		for _, n := range tx.Nodes() {
			if n.Hostname() == "node2" {
				task.NodeID = n.ID
			}
		}
		tx.Create(task)
		return nil
	})
	var got []string
	for _, item := range apitest.Decode[report.Remains](r.Do(http.MethodGet, volumesapi.Remains.For("node2").Path, nil)).Items {
		if item.Kind != report.RemnantUnknown && item.Spare && !item.Leaving { // others would fail or delay a drain
			got = append(got, item.Kind+" "+item.Name)
		}
	}
	if want := []string{"anonymous db:/cache", "bind /etc/agent", "bind /srv/db"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
