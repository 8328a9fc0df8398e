package main

import (
	"context"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
)

const (
	// poll is the interval at which the API is asked whether all tasks run. It limits the precision.
	poll = 5 * time.Millisecond
	// precise is the interval for comparisons with Docker Swarm that take about a second or less.
	precise = 10 * time.Millisecond
	// relaxed is the interval where the requests themselves would distort the result, or where nothing is measured.
	relaxed = 40 * time.Millisecond
	// limit is the time limit of one measurement.
	limit = 5 * time.Minute
)

func until(ctx context.Context, done func() (bool, error)) error { return untilEvery(ctx, poll, done) }

// untilEvery calls done at the given interval until it returns true or an error.
func untilEvery(ctx context.Context, beat time.Duration, done func() (bool, error)) error {
	tick := time.NewTicker(slowness.Stretch(beat))
	defer tick.Stop()
	for {
		ok, err := done()
		if ok || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func waitEvery(ctx context.Context, interval time.Duration, done func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, slowness.Stretch(limit))
	defer cancel()
	return untilEvery(ctx, interval, func() (bool, error) { return done(ctx) })
}
