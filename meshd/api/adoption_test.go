package api_test

import (
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestAdoptionFillsNoVolumeOfAnAdminsService(t *testing.T) {
	r := shopAndZebra(t)
	s := objectsOfStack(t, "shop")[0].(*store.Service)
	s.ID, s.Spec.Name = "rootid", "shop_root"
	s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{
		{Type: mount.TypeVolume, Source: "shop_scripts", Target: "/scripts"}, {Type: mount.TypeBind, Source: "/", Target: "/host"},
	}
	r.Create(s)
	adoption := `{"Project":"shop","Task":"shopid","Volumes":{"/data":"shop_scripts"}}`
	r.As(reader(access.Deployer, "shop")).Do("POST", "/mesh/projects/adopt", adoption).Want(http.StatusForbidden, "cannot change this volume")
}
