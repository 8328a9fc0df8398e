package meshd

import (
	"context"

	"github.com/meshd/meshd/orchestrator/demand"
)

func (d *Daemon) sendWake(ctx context.Context, r demand.Wake) error {
	client, manager, err := d.managerClient(ctx)
	if err != nil {
		return err
	}
	return client.Call(ctx, manager, demand.WakePath, r, &struct{}{})
}
