package admission

import (
	"context"
	"encoding/json"
	"hash/maphash"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A request with an unknown token or node may still be valid: another manager may have rotated
// the token or accepted the node a moment ago. To check that, this manager needs a barrier, which
// costs a round trip to the other managers, and a rejection costs a log line. So such checks are
// limited. Callers that this manager knows are not affected.
const (
	// A user who tries tokens manually stays below this limit, and so does a removed node, which
	// retries every 5 seconds.
	lookupsPerSecond, lookupsBurst = 1, 10
	// 20 barriers per second are a small part of what managers can do. Hundreds are common.
	allLookupsPerSecond, allLookupsBurst = 20, 100
	// lookupBuckets is the number of groups into which addresses are hashed. It limits the
	// memory.
	lookupBuckets = 1024
)

// callsPerSecond and callsBurst limit the requests of each known node: to join again, to renew
// its certificate, to report its trust and to leave. A node sends a few when its role or the
// swarm's root changes.
const callsPerSecond, callsBurst = 1, 30

// joinBytesPerSecond and joinBytesBurst limit the descriptions that new nodes have this manager store, all together. A
// description has 1 to 4 KiB, so that 4,000 machines can join at once. The limit of knownLimit does not stop somebody
// with a join token, who can invent any number of nodes. The shortest ones count as minJoinBytes, because nodes that leave at
// once do not count towards the limit of nodes.
const joinBytesPerSecond, joinBytesBurst, minJoinBytes = 256 << 10, 16 << 20, 1 << 10

// allowNew returns an error if too many nodes have joined at a time. A node that repeats its join is not counted.
func (s *Server) allowNew(n *store.Node) error {
	if s.node(n.ID) != nil {
		return nil
	}
	data, err := json.Marshal(n.Description)
	if err != nil {
		return err
	}
	if !s.joinLimit.AllowN(time.Now(), max(len(data), minJoinBytes)) {
		return rpc.Errorf(errdefs.ErrResourceExhausted, "too many machines join the swarm at a time; try again in a few seconds")
	}
	return nil
}

// errTooManyNodes returns the error for a node above the limit.
func errTooManyNodes(limit int) error {
	return rpc.Errorf(errdefs.ErrResourceExhausted, "the swarm has reached its limit of %d nodes: "+
		"remove old nodes with docker node rm, or raise the limit with meshctl swarm update --max-nodes", limit)
}

// rateLimited limits how often each node may send a request.
func rateLimited[In any](s *Server, fn func(context.Context, In) (any, error)) func(context.Context, In) (any, error) {
	return func(ctx context.Context, in In) (any, error) {
		if err := s.knownLimit.Wait(ctx, rpc.Peer(ctx).NodeID, 1); err != nil {
			return nil, err
		}
		return fn(ctx, in)
	}
}

// lookupLimit limits the requests of unknown callers, per address and in total.
type lookupLimit struct {
	seed    maphash.Seed
	buckets [lookupBuckets]*rate.Limiter
	all     *rate.Limiter
}

func newLookupLimit() *lookupLimit {
	r := &lookupLimit{seed: maphash.MakeSeed(), all: rate.NewLimiter(allLookupsPerSecond, allLookupsBurst)}
	for i := range r.buckets {
		r.buckets[i] = rate.NewLimiter(lookupsPerSecond, lookupsBurst)
	}
	return r
}

// allow reports whether a request from source may be checked. A source that has reached its own
// limit does not use up the total limit.
func (r *lookupLimit) allow(source string) bool {
	return r.buckets[maphash.String(r.seed, source)%lookupBuckets].Allow() && r.all.Allow()
}

// limitUnknown returns an error if the caller is unknown and there were too many requests from
// unknown callers. If it returns nil, the caller still has to be authenticated.
func (s *Server) limitUnknown(ctx context.Context, knows func(*store.View) bool) error {
	known := false
	s.cfg.Store.View(func(v *store.View) { known = v.Cluster() != nil && knows(v) })
	if known || s.unknownLimit.allow(rpc.Source(ctx)) {
		return nil
	}
	return rpc.Errorf(errdefs.ErrResourceExhausted, "too many requests from unknown machines; check the join token and try again in a few seconds")
}
