package tick

import (
	"context"
	"time"
)

// Demand runs periodic work only while there is some, so that an unused feature has no timer.
type Demand chan struct{}

// NewDemand returns a Demand that waits for Start.
func NewDemand() Demand { return make(Demand, 1) }

// Start tells Run that there is work. It does not block.
func (d Demand) Start() { Wake(d) }

// Run calls f at each multiple of interval, from a call of Start until f reports that no work is left. It returns when ctx ends.
func (d Demand) Run(ctx context.Context, interval time.Duration, f func() (left bool)) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-d:
		}
		for left := true; left && Wait(ctx, interval); {
			left = f()
		}
	}
}
