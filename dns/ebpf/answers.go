package ebpf

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/rlimit"
	"golang.org/x/sys/unix"
)

const (
	// clientAnswers limits the cached answers per client, so that one client cannot fill the map.
	clientAnswers = 32
	// renewAfter is the age of a generation after which a client at its limit causes the cache to be cleared. Answers that are
	// still in use are cached again by the next queries.
	renewAfter = time.Minute
	// removeAfter is the grace period after which no running BPF program can still be reading an invalidated answer.
	removeAfter = time.Second
	// removeAtOnce is the maximum number of invalidated answers that one Put removes.
	removeAtOnce = 64
)

const (
	// idSize is the size of a message's ID, which is not stored.
	idSize = 2
	// headerSize is the size of the shortest message (RFC 1035, 4.1.1).
	headerSize = 12
)

// The structures of bpf/answer.c.
type (
	query struct {
		Generation     uint32
		Server, Client [4]byte
		Length         uint16
		Message        [90]byte
	}
	answer struct {
		Length  uint16
		Message [254]byte
	}
)

// Answers is an in-kernel cache of DNS responses that implements dns.Offload. Except for Answered, its methods must not be called
// concurrently.
type Answers struct {
	objects    answerObjects
	now        func() time.Time
	generation uint32
	// began is when the first answer of this generation was stored.
	began time.Time
	// valid holds the map keys of this generation, and clients counts them per client.
	valid   []query
	clients map[[4]byte]int
	// invalid holds the entries of earlier generations, oldest first.
	invalid []invalidAnswer
}

type invalidAnswer struct {
	query query
	since time.Time
}

// New loads the program. hooks is the path of the overlay's pinned program array, through which the program tail-calls for packets
// that it does not answer.
func New(hooks string) (*Answers, error) {
	if err := rlimit.RemoveMemlock(); err != nil {
		return nil, fmt.Errorf("allow memory for maps: %w", err)
	}
	next, err := ebpf.LoadPinnedMap(hooks, nil)
	if err != nil {
		return nil, fmt.Errorf("overlay's program array: %w", err)
	}
	defer next.Close()
	a := &Answers{now: time.Now, clients: map[[4]byte]int{}}
	err = loadAnswerObjects(&a.objects, &ebpf.CollectionOptions{MapReplacements: map[string]*ebpf.Map{answerMapMeshStages: next}})
	if err != nil {
		return nil, fmt.Errorf("load program for DNS answers: %w", err)
	}
	if err := a.objects.Generation.Set(a.generation); err != nil {
		return nil, errors.Join(fmt.Errorf("begin with DNS answers: %w", err), a.Close())
	}
	return a, nil
}

// Program returns the program's file descriptor, for the overlay.
func (a *Answers) Program() int { return a.objects.AnswerQuery.FD() }

// Close releases the program and its maps. They remain in the kernel while the overlay uses the program.
func (a *Answers) Close() error { return a.objects.Close() }

// Put stores the answer to a query that client sends to server, until Clear. It does nothing if there is no room
// for it, or if it is too long.
func (a *Answers) Put(server, client netip.Addr, asked, answered []byte) error {
	q, v := query{Generation: a.generation}, answer{}
	if !server.Is4() || !client.Is4() || len(asked) < headerSize || len(answered) < headerSize ||
		len(asked)-idSize > len(q.Message) || len(answered)-idSize > len(v.Message) {
		return nil
	}
	now := a.now()
	if err := a.removeInvalid(now); err != nil {
		return err
	}
	q.Server, q.Client = server.As4(), client.As4()
	if a.clients[q.Client] >= clientAnswers {
		if now.Sub(a.began) < renewAfter {
			return nil
		}
		a.Clear()
		q.Generation = a.generation
	}
	q.Length, v.Length = uint16(copy(q.Message[:], asked[idSize:])), uint16(copy(v.Message[:], answered[idSize:]))
	err := a.objects.Answers.Update(&q, &v, ebpf.UpdateNoExist)
	if errors.Is(err, ebpf.ErrKeyExist) || errors.Is(err, unix.E2BIG) {
		return nil // another socket's goroutine stored it first, or the map is full
	}
	if err != nil {
		return fmt.Errorf("store DNS answer: %w", err)
	}
	if len(a.valid) == 0 {
		a.began = now
	}
	a.valid = append(a.valid, q)
	a.clients[q.Client]++
	return nil
}

// Clear invalidates all answers. The kernel serves none of them after Clear returns.
func (a *Answers) Clear() {
	if len(a.valid) == 0 {
		return
	}
	a.generation++
	_ = a.objects.Generation.Set(a.generation) // a write to shared memory, which New has shown to work
	now := a.now()
	for _, q := range a.valid {
		a.invalid = append(a.invalid, invalidAnswer{q, now})
	}
	a.valid = nil
	clear(a.clients)
}

// removeInvalid deletes up to removeAtOnce answers of earlier generations from the map.
func (a *Answers) removeInvalid(now time.Time) error {
	for range removeAtOnce {
		if len(a.invalid) == 0 || now.Sub(a.invalid[0].since) < removeAfter {
			return nil
		}
		if err := a.objects.Answers.Delete(&a.invalid[0].query); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return fmt.Errorf("remove DNS answer: %w", err)
		}
		a.invalid = a.invalid[1:]
	}
	return nil
}

// Answered returns the number of queries answered in the kernel, by response code.
func (a *Answers) Answered() ([16]uint64, error) {
	var out [16]uint64
	for code := range out {
		var perCPU []uint64
		if err := a.objects.Answered.Lookup(uint32(code), &perCPU); err != nil {
			return out, fmt.Errorf("count DNS answers: %w", err)
		}
		for _, n := range perCPU {
			out[code] += n
		}
	}
	return out, nil
}
