package volumes

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/streams"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

const (
	// managerTimeout is how long a command that waits does without an answer, as during an election or a restart of meshd.
	managerTimeout = 2 * time.Minute
	// pollTimeout limits one request, and pollPause is the time until the next.
	pollTimeout, pollPause = 40 * time.Second, 500 * time.Millisecond
	// logInterval is the time between two lines about the same step if the output is no terminal.
	logInterval = 10 * time.Second
)

// Follow prints the progress of an operation until it ends, and then the volumes that it has kept. It returns an error unless the operation
// is done.
func Follow(ctx context.Context, dockerCLI command.Cli, id string) (volumesapi.VolumeOp, error) {
	api := meshapi.NewLasting(dockerCLI.Client())
	defer api.Close()
	status := statusLine{out: terminal.Unfiltered(dockerCLI.Err())}
	for uploading := false; ; {
		op, err := poll(ctx, api, volumesapi.InspectOperation.For(id).Query(url.Values{"wait": {"1"}}))
		if err != nil {
			status.end()
			if uploading { // an import needs its client
				return op, fmt.Errorf(`%w; "meshctl volume wait %s" tells whether the whole archive has arrived`, err, id)
			}
			fmt.Fprintf(dockerCLI.Err(), "The operation goes on without this command. Use \"meshctl volume wait %[1]s\" or \"meshctl volume cancel %[1]s\".\n", id)
			return op, err
		}
		if terminal.MakePrintable(&op); !op.Ended() {
			uploading = op.Action == "import" && op.Bytes == 0
			status.show(terminal.Printable(strings.Join(op.Volumes, ", ")+": "+cmp.Or(op.Step, op.Error, op.Phase)), amountDone(op))
			continue
		}
		status.end()
		for _, k := range op.Kept {
			fmt.Fprintf(dockerCLI.Out(), "The former data stays in volume %s on %s %s.\n", k.Name, k.Hostname, keptUntil(k.Until))
		}
		if op.Failed() {
			return op, fmt.Errorf("the %s of %s failed: %s", op.Action, strings.Join(op.Volumes, ", "), op.Error)
		}
		return op, nil
	}
}

// poll sends a GET request, and repeats it while the manager cannot answer.
func poll[Out any](ctx context.Context, api meshapi.Client, e endpoint.Endpoint[endpoint.None, Out]) (Out, error) {
	for began := time.Now(); ; {
		attempt, cancel := context.WithTimeout(ctx, pollTimeout)
		out, err := e.Do(attempt, api)
		cancel()
		if err == nil || errdefs.IsNotFound(err) || time.Since(began) > managerTimeout {
			return out, err
		}
		if !tick.Sleep(ctx, pollPause) {
			return out, ctx.Err()
		}
	}
}

func keptUntil(t time.Time) string {
	if t.IsZero() {
		return "until you remove it"
	}
	return "until " + t.Local().Format("2006-01-02 15:04 MST")
}

// ByteSize returns a number of bytes as text with a decimal unit, such as "1.25GB".
func ByteSize(n int64) string { return units.HumanSizeWithPrecision(float64(n), 3) }

// amountDone returns the text that follows the step of an operation.
func amountDone(op volumesapi.VolumeOp) string {
	switch {
	case op.Done <= 0:
		return ""
	case op.Total < op.Done:
		return ", " + ByteSize(op.Done)
	}
	return ", " + ByteSize(op.Done) + " of " + ByteSize(op.Total)
}

// statusLine prints a line for each step. On a terminal, it updates the amount in place.
type statusLine struct {
	out          *streams.Out
	step, amount string
	printed      time.Time
}

func (s *statusLine) show(step, amount string) {
	same := step == s.step
	_, width := s.out.GetTtySize()
	switch {
	case same && amount == s.amount:
		return
	case same && len(step)+max(len(amount), len(s.amount)) < int(width):
		fmt.Fprintf(s.out, "\r%s%-*s", step, len(s.amount), amount)
	case same && time.Since(s.printed) < logInterval:
		return
	case s.out.IsTerminal():
		s.end()
		fmt.Fprint(s.out, step, amount)
	default:
		fmt.Fprintln(s.out, step+amount)
	}
	s.step, s.amount, s.printed = step, amount, time.Now()
}

// end completes the last line.
func (s *statusLine) end() {
	if s.step != "" && s.out.IsTerminal() {
		fmt.Fprintln(s.out)
	}
}
