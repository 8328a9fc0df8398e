package notify

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestResultsOfDeploys(t *testing.T) {
	simulate(t, func(w *world) {
		var number uint64
		deploy := func(u *swarm.UpdateStatus, incomplete bool) {
			s := &store.Service{}
			s.ID, s.Spec.Name, s.UpdateStatus = "web", "shop_web", u
			w.save(s)
			number++
			w.save(&store.Deploy{
				ID: fmt.Sprint(number), Stack: "shop", Number: number, Author: "ann", Incomplete: incomplete,
				Services: map[string]string{"shop_web": ""}, Changed: []string{"shop_web"},
			})
		}
		deploy(nil, true) // before the channel
		w.at(minute)
		all, blog := w.channel(store.Channel{Name: "all", Deploys: true}), w.channel(store.Channel{Name: "blog", Stack: "blog", Deploys: true})
		deploy(nil, false)
		w.at(2 * minute)
		task := &store.Task{}
		task.ID, task.ServiceID, task.DesiredState, task.Status.State = "t1", "web", swarm.TaskStateRunning, swarm.TaskStateRunning
		w.save(task)
		w.at(3 * minute)
		w.elect()
		deploy(&swarm.UpdateStatus{Message: services.RolledBack}, false)
		w.at(4 * minute)
		deploy(&swarm.UpdateStatus{State: swarm.UpdateStateUpdating}, false)
		w.at(5 * minute)
		deploy(nil, true)
		w.at(6 * minute)
		deploy(&swarm.UpdateStatus{State: swarm.UpdateStateUpdating}, false)
		w.at(2 * hour)
		all.want("2m6s deploy rolled_out", "3m0s deploy failed", "5m0s deploy replaced deploy failed", "1h6m0s deploy unfinished")
		blog.want()
		w.ops.want()
	})
}
