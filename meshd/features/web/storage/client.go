package storage

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
)

// errRetry means that meshd or the managers cannot handle a request at the moment.
var errRetry = errors.New("try again")

// errBehind means that a manager is missing changes that the local replica already has.
var errBehind = errors.New("the manager is behind")

func newClient(dial func(context.Context) (net.Conn, error)) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext:        func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableCompression: true,
	}}
}

// maxError is the maximum size of an error's text in bytes.
const maxError = 64 << 10

// open sends a request to meshd and returns the response body.
func (s *Storage) open(ctx context.Context, path string, in any) (io.ReadCloser, error) {
	data, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://meshd"+path, bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, errRetry) // meshd may be restarting
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	var failure struct{ Message string }
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxError))
	if json.Unmarshal(text, &failure) != nil || failure.Message == "" {
		failure.Message = resp.Status
	}
	switch resp.StatusCode {
	case http.StatusPreconditionFailed:
		return nil, fmt.Errorf("%s: %w", failure.Message, errBehind)
	case http.StatusBadRequest, http.StatusForbidden:
		return nil, errors.New(failure.Message)
	}
	return nil, fmt.Errorf("%s: %w", failure.Message, errRetry)
}

func (s *Storage) post(ctx context.Context, path string, in, out any) error {
	body, err := s.open(ctx, path, in)
	if err != nil {
		return err
	}
	defer body.Close()
	if err := json.NewDecoder(body).Decode(out); err != nil {
		return fmt.Errorf("read the response of meshd: %w: %w", err, errRetry)
	}
	return nil
}

// Wake asks meshd once to wake a service.
func (s *Storage) Wake(ctx context.Context, service, cause string) error {
	return s.post(ctx, message.PathWake, message.Wake{Service: service, Cause: cause}, &struct{}{})
}

// backoff returns the pauses between attempts to reach meshd.
func backoff() tick.Backoff {
	return tick.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second, Jitter: true}
}

// maxBehind is the number of consecutive errBehind results after which the replica is reloaded in full. It must then be from
// another cluster, or contain changes that were lost with their managers.
const maxBehind = 4

// watch keeps the replica up to date until ctx is done.
func (s *Storage) watch(ctx context.Context) {
	behind := 0
	for pause := backoff(); ; {
		began := time.Now()
		err := s.follow(ctx)
		s.watchErr.Store(&err)
		if behind++; !errors.Is(err, errBehind) {
			behind = 0
		}
		if behind == maxBehind {
			s.files.forceResync()
		}
		if time.Since(began) > pause.Max {
			pause.Reset()
		}
		if !tick.Sleep(ctx, pause.Next()) {
			return
		}
		s.log.Debug("certificate storage disconnected", "error", err)
	}
}

// follow applies the Updates of one stream.
func (s *Storage) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	body, err := s.open(ctx, message.PathWatch, message.WatchRequest{Since: s.files.begin()})
	if err != nil {
		return err
	}
	defer body.Close()
	for updates := json.NewDecoder(body); ; {
		var u message.Update
		if err := updates.Decode(&u); err != nil {
			return err
		}
		changed, err := s.files.apply(u)
		if err != nil {
			return err
		}
		s.watchErr.Store(nil)
		s.notify(changed)
	}
}

// notify adds keys to the next value of Changes.
func (s *Storage) notify(keys []string) {
	if len(keys) == 0 {
		return
	}
	select {
	case before := <-s.changes:
		keys = append(before, keys...)
		slices.Sort(keys)
		keys = slices.Compact(keys)
	default:
	}
	s.changes <- keys // never blocks: this is the only sender
}
