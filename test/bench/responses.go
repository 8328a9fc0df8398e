package main

import (
	"context"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// benchResponses compares round trips that the balancer counts as responses of HTTP to others of the same length, by the method of
// benchPolicy. That is the worst case: the server does no work, and each of its packets is counted.
func benchResponses(ctx context.Context, l *lab.Lab, o netOptions) error {
	b, err := newPolicyBench(ctx, l, o)
	if err != nil {
		return err
	}
	b.modes = []mode{{"echo", "round trips/s", 1, 1}}
	all, err := b.policyWays(ctx, "open", published, nil)
	if err != nil {
		return err
	}
	var ways []way
	for _, other := range all[len(all)-2:] { // the VIP and the published port
		counted := other
		counted.name, counted.against, counted.goal = other.name+", counted", []string{other.name}, 0.97
		counted.message, other.message = "HTTP/1.1 200 OK", "SMTP/1.1 200 OK"
		ways = append(ways, other, counted)
	}
	results := map[string][]float64{}
	if err := b.measure(ctx, ways, results); err != nil {
		return err
	}
	b.print(ways, results)
	return nil
}
