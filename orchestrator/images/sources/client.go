package sources

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// ErrNoSource means that no node has delivered an image, and that no registry is known to have it. A later attempt may succeed.
var ErrNoSource = errors.New("no node has delivered the image")

const (
	// ManagerTimeout is how long a node tries to get an answer. That is enough to move to another manager.
	ManagerTimeout = 15 * time.Second
	// reportTimeout limits a report. If it is lost, other nodes wait until the transfer's lease has expired.
	reportTimeout = 2 * time.Second
)

const (
	// Heartbeat is the time between two reports that a transfer still runs.
	Heartbeat = 3 * time.Second
	// Registry is the source of a transfer that is a pull.
	Registry = ""
)

// Client is the node's side of the protocol.
type Client struct {
	// Call sends a request to any manager.
	Call func(ctx context.Context, path string, in, out any) error
}

// Ways are the means by which a node gets an image. Pull and Fetch must end by themselves if they stall.
type Ways struct {
	// Pull pulls the image from its registry.
	Pull func(context.Context) error
	// Fetch gets it from another node.
	Fetch func(context.Context, protocol.ImageSource) error
	// Wait gets the reason every few seconds while other nodes go first.
	Wait func(status string)
}

// Obtain gets an image with a digest from where the managers say. It returns the error of Pull, or an ErrNoSource.
func (c Client) Obtain(ctx context.Context, image string, ways Ways) error {
	err := c.trySources(ctx, image, ways)
	step := protocol.ImageDone
	if err != nil {
		step = protocol.ImageQuit
	}
	c.report(context.WithoutCancel(ctx), step, image, "")
	return err
}

func (c Client) trySources(ctx context.Context, image string, ways Ways) error {
	req := protocol.ImageRequest{Step: protocol.ImageLocate, Images: []string{image}}
	failure := rpc.Errorf(ErrNoSource, "it is in no registry, and no reachable node has it; bring back a node that has, or build and deploy it again")
	for len(req.Failed) < protocol.MaxImageSources {
		reply, err := c.ask(ctx, req)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && !req.PullFailed:
			return pullAlone(ctx, ways, err)
		case reply.Wait != "":
			ways.Wait(reply.Wait)
		case reply.Pull && reply.Guess:
			if c.during(ctx, image, Registry, func() error { return ways.Pull(ctx) }) == nil {
				return nil
			}
			return failure
		case reply.Pull:
			failure, req.PullFailed = c.during(ctx, image, Registry, func() error { return ways.Pull(ctx) }), true
			if failure == nil || rejected(failure) {
				return failure
			}
		case reply.Source.NodeID != "":
			err := c.during(ctx, image, reply.Source.NodeID, func() error { return ways.Fetch(ctx, reply.Source) })
			if err == nil {
				return nil
			}
			req.Failed = append(req.Failed, reply.Source.NodeID)
			if !req.PullFailed && !reply.Guess {
				failure = rpc.Errorf(ErrNoSource, "it is in no registry, and the transfer from %s failed: %v", reply.Source.Hostname, err)
			}
		default:
			return failure
		}
	}
	return failure
}

// pullAlone pulls without the advice of a manager. A registry's refusal is not final then, because the image may be in none.
func pullAlone(ctx context.Context, ways Ways, askErr error) error {
	err := ways.Pull(ctx)
	if err == nil {
		return nil
	}
	return rpc.Errorf(ErrNoSource, "no manager says which nodes have it (%v), and the pull failed: %v", askErr, err)
}

func rejected(err error) bool {
	return registries.Denied(err.Error()) || registries.Missing(err.Error())
}

// during sends heartbeats while transfer runs.
func (c Client) during(ctx context.Context, image, source string, transfer func() error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		for tick.Sleep(ctx, Heartbeat) {
			c.report(ctx, protocol.ImageBusy, image, source)
		}
	})
	return transfer()
}

func (c Client) report(ctx context.Context, step protocol.ImageStep, image, source string) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	_ = c.Call(ctx, protocol.PathImages, protocol.ImageRequest{Step: step, Images: []string{image}, Peer: source}, &protocol.ImageReply{})
}

// ask repeats a request until a manager answers, or ManagerTimeout has passed.
func (c Client) ask(ctx context.Context, req protocol.ImageRequest) (protocol.ImageReply, error) {
	ctx, cancel := context.WithTimeout(ctx, ManagerTimeout)
	defer cancel()
	backoff := tick.Backoff{Min: 100 * time.Millisecond, Max: time.Second, Jitter: true}
	for {
		var reply protocol.ImageReply
		err := c.Call(ctx, protocol.PathImages, req, &reply)
		if again := errdefs.IsUnavailable(err) || errdefs.IsResourceExhausted(err); !again || !tick.Sleep(ctx, backoff.Next()) {
			return reply, err
		}
	}
}

// Permit returns nil if a node may have an image: it has a task with it, or is to keep a copy.
func (c Client) Permit(ctx context.Context, image, node string) error {
	_, err := c.ask(ctx, protocol.ImageRequest{Step: protocol.ImagePermit, Images: []string{image}, Peer: node})
	return err
}

// Needed returns those of the images that a current or earlier version of a service names, or that a deploy may name soon.
func (c Client) Needed(ctx context.Context, images []string) (needed []string, err error) {
	for part := range slices.Chunk(images, protocol.MaxImages) {
		reply, err := c.ask(ctx, protocol.ImageRequest{Step: protocol.ImageNeeded, Images: part})
		if err != nil {
			return nil, fmt.Errorf("ask which images are needed: %w", err)
		}
		needed = append(needed, reply.Needed...)
	}
	return needed, nil
}
