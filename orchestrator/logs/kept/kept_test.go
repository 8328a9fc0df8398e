package kept

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/logs"
)

// rig is a Store and its engine.
type rig struct {
	*Store
	t      testing.TB
	began  time.Time
	listed []Container
	lines  map[string][]logs.Line
	// after is called after each line that the engine sends.
	after func() error
}

func newRig(t testing.TB) *rig {
	r := &rig{t: t, began: time.Now(), lines: map[string][]logs.Line{}, after: func() error { return nil }}
	r.open(filepath.Join(t.TempDir(), "logs"))
	r.Note(logs.Service{ID: "web", Name: "shop_web", Stack: "shop"})
	r.Note(logs.Service{ID: "db", Name: "shop_db", Stack: "shop"})
	return r
}

func (r *rig) open(dir string) {
	r.Store = New(dir, r, slog.New(slog.DiscardHandler))
	r.room = func() (int64, int64) { return maxBytes, maxBytes }
}

func (r *rig) Containers(context.Context) ([]Container, error)  { return r.listed, nil }
func (r *rig) Ended(context.Context, string) (time.Time, error) { return r.began, nil }

func (r *rig) Logs(ctx context.Context, id string, o logs.Options, line func(logs.Line) error) error {
	lines, ok := r.lines[id]
	if !ok {
		return errdefs.ErrNotFound
	}
	if o.Tail >= 0 {
		lines = lines[max(len(lines)-o.Tail, 0):]
	}
	for _, l := range lines {
		if err := errors.Join(line(l), r.after(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// task adds a container that wrote a line at each of the seconds.
func (r *rig) task(service, id string, seconds ...int64) Container {
	for _, s := range seconds {
		r.lines[id] = append(r.lines[id], logs.Line{Time: time.Unix(s, 0), Data: fmt.Appendln(nil, s)})
	}
	return Container{Origin: logs.Origin{Task: id}, ID: id, ServiceID: service}
}

func (r *rig) keep(c Container) {
	r.Keep(c)
	for _, job := range r.underWay() {
		<-job.done
	}
}

func (r *rig) search(q logs.Query) (got []logs.Entry) {
	if err := r.Search(r.t.Context(), q, func([]logs.Service) error { return nil }, func(e logs.Entry) error { got = append(got, e); return nil }); err != nil {
		r.t.Fatal(err)
	}
	return got
}

func (r *rig) want(q logs.Query, want string) {
	r.t.Helper()
	var got []string
	for _, e := range r.search(q) {
		if e.Error != "" {
			e.Data = []byte("error")
		}
		got = append(got, strings.TrimSpace(string(e.Data)))
	}
	if strings.Join(got, " ") != want {
		r.t.Errorf("%+v: got %q, want %q", q, got, want)
	}
}

func (r *rig) files() []string {
	files, _ := filepath.Glob(filepath.Join(r.dir, "*", "*.zst"))
	return files
}

var shop = logs.Query{Stack: "shop", Options: logs.Options{Tail: -1}}

func TestSelection(t *testing.T) {
	r := newRig(t)
	r.Note(logs.Service{ID: "earlier", Name: "shop_web"})
	r.keep(r.task("earlier", "e", 10))
	r.keep(r.task("web", "a", 1, 4))
	r.keep(r.task("web", "b", 2, 6))
	r.listed = []Container{r.task("db", "exited", 3, 7), r.task("web", "runs", 5, 8, 9)}
	r.keep(r.listed[0])
	r.open(r.dir)
	r.want(shop, "1 2 3 4 5 6 7 8 9")
	r.want(logs.Query{Options: shop.Options}, "")
	r.want(logs.Query{IDs: []string{"web"}, Options: shop.Options}, "1 2 4 5 6 8 9")
	r.want(logs.Query{Names: []string{"shop_web"}, Options: shop.Options}, "1 2 4 5 6 8 9 10")
	r.want(logs.Query{Stack: "shop", IDs: []string{"earlier"}, Options: shop.Options}, "")
	grep, _ := logs.Compile("[1358]")
	for want, o := range map[string]logs.Options{
		"": {}, "6 7 9": {Tail: 1}, "1 3 5 8": {Tail: -1, Grep: grep}, "1 3 8": {Tail: 1, Grep: grep},
		"4 5 6": {Tail: -1, Since: time.Unix(4, 0), Until: time.Unix(6, 0)}, "3 4 5": {Tail: 1, Until: time.Unix(5, 0)},
	} {
		r.want(logs.Query{Stack: "shop", Options: o}, want)
	}
	r.listed[0].Running = true // it ends and is removed during the search
	delete(r.lines, "exited")
	r.want(shop, "1 2 3 4 5 6 7 8 9")
}

func TestLinesStayExact(t *testing.T) {
	r := newRig(t)
	r.lines["a"] = []logs.Line{
		{Time: time.Unix(1, 9), Data: []byte("lo")}, {Time: time.Unix(1, 9), Data: []byte("ng\r\n")},
		{Time: time.Unix(1, 7), Data: []byte("\xff\x00\n"), Stderr: true}, {Time: time.Unix(1e8, 1), Data: []byte("end")},
	}
	r.keep(r.task("web", "a"))
	got := ""
	for _, e := range r.search(shop) {
		got += fmt.Sprintf("%d %t %s", e.Time.UnixNano(), e.Stderr, e.Data)
	}
	if want := "1000000009 false long\r\n1000000007 true \xff\x00\n100000000000000001 false end"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	filepath.Walk(r.dir, func(path string, f os.FileInfo, _ error) error {
		if f.Mode()&0o077 != 0 {
			t.Errorf("%s has mode %v, want it private", path, f.Mode())
		}
		return nil
	})
	os.Truncate(r.files()[0], headerSize)
	r.want(shop, "error")
}

func TestInterruptedCopyIsRepeated(t *testing.T) {
	r := newRig(t)
	c := r.task("web", "a", 1, 2)
	r.after = func() error { return io.ErrUnexpectedEOF }
	r.keep(c)
	r.want(shop, "error 1")
	r.after, r.listed = func() error { return nil }, []Container{c}
	r.want(shop, "1 2")
	r.keep(c)
	r.listed = nil
	r.want(shop, "1 2")
}

func TestRemovalDoesNotWaitForLongLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.after = func() error { time.Sleep(10 * time.Second); return nil }
		if r.Keep(r.task("web", "a", 1, 2, 3))(t.Context()); time.Since(r.began) != removalDelay {
			t.Errorf("waited %v, want %v", time.Since(r.began), removalDelay)
		}
		r.want(shop, "1 2 3")
	})
}

func TestStopDuringCopyOfRemovedContainer(t *testing.T) {
	for perLine, want := range map[time.Duration]string{time.Second: "1 2 3", time.Minute: "error 1"} {
		synctest.Test(t, func(t *testing.T) {
			r, afterCrash := newRig(t), newRig(t)
			r.after = func() error { time.Sleep(perLine); return nil }
			r.Keep(r.task("web", "a", 1, 2, 3))(t.Context())
			afterCrash.open(r.dir)
			afterCrash.want(shop, "error")
			r.Close()
			r.want(shop, want)
		})
	}
}

func TestLogsAreKeptUntilClose(t *testing.T) {
	r := newRig(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r.Run(ctx)
	r.keep(r.task("web", "a", 1))
	r.want(shop, "1")
}

func TestLogsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.keep(r.task("web", "a", 1))
		r.keep(r.task("db", "b", 2))
		os.WriteFile(filepath.Join(r.dir, "db", ".unfinished"), nil, 0o600)
		go r.Run(t.Context())
		time.Sleep(time.Minute)
		r.Note(logs.Service{ID: "db", Name: "shop_db", Stack: "shop", History: time.Hour})
		for gone, age := range []time.Duration{59 * time.Minute, 62 * time.Minute, maxAge + 2*time.Minute} {
			time.Sleep(time.Until(r.began.Add(age)))
			if dirs, _ := os.ReadDir(r.dir); len(dirs) != 2-gone {
				t.Errorf("after %v: %v, want %d services", age, dirs, 2-gone)
			}
		}
	})
}

func TestLongLogLosesOnlyItsBeginning(t *testing.T) {
	r := newRig(t)
	r.room = func() (int64, int64) { return shares * fileSize, maxBytes }
	r.keep(r.task("db", "quiet", 1))
	const lines = 80_000
	for i := range int64(lines) {
		r.lines["a"] = append(r.lines["a"], logs.Line{Time: time.Unix(2, i), Data: []byte(rand.Text() + "\n")})
	}
	r.keep(r.task("web", "a", 3))
	if got := r.search(shop); len(got) != lines+2 {
		t.Fatalf("%d lines, want %d", len(got), lines+2)
	}
	r.trim(0)
	if got := r.search(shop); len(got) > lines || !got[0].Warning || got[1].Task != "quiet" || string(got[len(got)-1].Data) != "3\n" {
		t.Errorf("%d lines, want a warning, those of the other service and the last ones", len(got))
	}
}

func TestLimitsOfNode(t *testing.T) {
	r := newRig(t)
	fit := 10
	r.room = func() (int64, int64) { return shares * minCharge, int64(fit-len(r.files())) * minCharge }
	for i, id := range strings.Fields("a b c d e") {
		r.Note(logs.Service{ID: id, Name: id, Stack: "shop"})
		r.keep(r.task(id, id, int64(i)))
	}
	r.trim(0)
	r.want(shop, "1 2 3 4")
	fit = 2
	r.keep(r.task("web", "f", 5))
	r.want(shop, "4 5")
	fit = 0
	r.keep(r.task("web", "g", 6))
	r.want(shop, "")
	fit = -1
	r.want(shop, "error")
}

func TestErase(t *testing.T) {
	r := newRig(t)
	r.keep(r.task("web", "a", 1))
	r.Erase(func() error { r.keep(r.task("web", "b", 2)); return nil })
	r.keep(r.task("web", "c", 3))
	r.want(shop, "3")
}

func FuzzBlock(f *testing.F) {
	w := writer{encoders: &sync.Pool{}, save: func(_ file, data []byte) error { f.Add(data); return nil }}
	w.add(logs.Line{Time: time.Unix(1, 0), Data: []byte("one\ntwo")})
	w.flush(true)
	f.Fuzz(func(t *testing.T, data []byte) {
		r, _ := newReader()
		if lines, err := r.block(bytes.NewReader(data), logs.Options{}); (err == nil) == (len(lines) == 0) {
			t.Errorf("%d lines and error %v, want one of them", len(lines), err)
		}
	})
}
