package main

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// stampVolumes reports and stamps the volumes of running tasks as agents do. Those of a real cluster began at different times.
func (n *node) stampVolumes(ctx context.Context, addr string) error {
	var due <-chan time.Time
	for {
		pause := protocol.StampInterval
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-n.mounted:
			pause = rand.N(pause)
		case <-due:
		}
		var reply protocol.VolumeReply
		report := protocol.VolumeReport{Volumes: n.volumesInUse(time.Time{})}
		if len(report.Volumes) == 0 {
			continue
		}
		err := n.client.Call(ctx, addr, protocol.PathVolumes, report, &reply)
		if err == nil && !reply.Undecided {
			report.Volumes, report.Seen = n.volumesInUse(reply.Stamp), reply.Stamp
			err = n.client.Call(ctx, addr, protocol.PathVolumes, report, &reply)
		}
		if err != nil || reply.Undecided {
			time.AfterFunc(again, func() { poke(n.mounted) })
		}
		due = time.After(pause)
	}
}

// volumesInUse returns the volumes of running tasks, with a new stamp unless that is zero.
func (n *node) volumesInUse(stamp time.Time) (list []protocol.Volume) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range n.tasks {
		if t.volume == nil || t.state != swarm.TaskStateRunning {
			continue
		}
		if !stamp.IsZero() {
			t.volume.Written = stamp
		}
		list = append(list, *t.volume)
	}
	return list
}

// volumeOf returns a new volume for a task, or nil if it has none.
func volumeOf(a assignment) *protocol.Volume {
	if len(a.Volumes) == 0 {
		return nil
	}
	return &protocol.Volume{Name: a.Volumes[0].Name, Mark: protocol.NewVolumeID()}
}

// reportDemand says that no service is used. After commandLoad, every tenth node has connections to all of them.
func (n *node) reportDemand(_ context.Context, q demand.Query) (demand.Report, error) {
	use, report := demand.Use{Idle: time.Hour}, demand.Report{}
	if n.total.loaded.Load() && n.first%10 == 0 {
		use = demand.Use{Connections: 10}
	} else if q.OnlyLoad {
		return report, nil
	}
	for _, id := range q.Services {
		report[id] = use
	}
	return report, nil
}
