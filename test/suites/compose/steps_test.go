package compose

import (
	"errors"
	"fmt"
	"strings"
)

// begin starts the project, and gives it data.
func (q *sequence) begin() {
	q.tested.site.release(q.name, 1)
	q.step("up", func(s side) result {
		for file, text := range q.files {
			s.save(file, text)
		}
		server := s.nodes[0]
		if s.mode == sent {
			server = s.nodes[len(s.nodes)-1] // nothing but its data sets this node apart
		}
		for file, text := range q.serverFiles {
			s.site.save(server.Name, file, text)
		}
		s.save("compose.yaml", q.project.String())
		if s.mode == inPlace {
			return s.up("--in-place") // later commands must remember the mode
		}
		return s.up()
	})
	q.write(nil)
	for _, v := range q.services() {
		// Only its image shows that such a service is a server. Random crashes would hit one too rarely.
		if v.Restart == "" && len(v.Ports)+len(v.Expose)+len(v.Healthcheck) == 0 {
			q.kill(v, "TERM")
		}
	}
}

// episode runs a few steps that belong together. All services run before and after it.
func (q *sequence) episode() {
	v := pick(q.dice, q.db, q.db, q.web)
	for _, step := range pick(q.dice, [][]func(*service){
		{q.restart, q.write},
		{q.crash},
		{q.crash, q.write},
		{q.edit, q.restart},
		{q.edit, pick(q.dice, q.up, q.run)},
		{q.upgrade, q.up},
		{q.upgrade, q.run, q.up},
		{q.stop, pick(q.dice, q.start, q.up)},
		{q.stop, q.edit, q.start},
		{q.backUp},
		{q.write, q.backUp},
		{q.down, q.up},
	}...) {
		step(v)
	}
}

func (q *sequence) command(args ...string) (want, got result) {
	return q.step(strings.Join(args, " "), func(s side) result { return s.compose(args...) })
}

// write adds a row to each service, and writes to its files.
func (q *sequence) write(*service) {
	const script = `echo $0 >/tmp/scratch; [ ! -e /etc/state.json ] || echo $0 >/etc/state.json; /entrypoint add $0`
	row := fmt.Sprint("row", q.steps+1)
	for _, v := range q.services() {
		v.written, v.renewed = append(v.written, row), false
	}
	q.step("write "+row, func(s side) (r result) {
		for _, v := range q.services() {
			if r.status == 0 {
				r = s.compose("exec", "-T", v.name, "sh", "-c", script, row)
			}
		}
		return r
	})
}

func (q *sequence) edit(v *service) {
	v.edited = true
	q.step("edit "+v.config, func(s side) result {
		s.save(v.config, fmt.Sprintln("edit", q.steps+1))
		return result{}
	})
}

// upgrade changes the image or a variable in the file.
func (q *sequence) upgrade(v *service) {
	if q.diverged {
		return
	}
	what := "the image"
	if v.Image == "localhost/store:1" && !q.oneIn(4) {
		v.Image = "localhost/store:2"
	} else {
		what, v.Environment["GREETING"] = "a variable", fmt.Sprint(v.name, q.steps)
	}
	v.recreated, v.renewed = true, true
	if q.web.DependsOn != nil { // some versions of Compose also recreate the dependents
		q.web.recreated, q.web.renewed = true, true
	}
	q.history = append(q.history, "   change "+what+" of "+v.name)
	q.reference.save("compose.yaml", q.project.String())
	q.tested.save("compose.yaml", q.project.String())
}

func (q *sequence) up(*service) {
	removed := q.removed
	q.removed = false
	for _, v := range q.services() {
		v.stopped, v.edited = false, false
	}
	q.web.upgraded = q.web.unpulled && (q.web.upgraded || removed)
	q.killedFirst("up", func(s side) result { return s.up() })
}

func (q *sequence) down(*service) {
	for _, v := range q.services() {
		v.stopped, v.wasDown, v.recreated, v.renewed = true, true, true, true
	}
	q.removed = true
	q.killedFirst("down", func(s side) result { return s.compose("down") })
}

func (q *sequence) stop(v *service) {
	v.stopped = true
	q.command("stop", v.name)
}

func (q *sequence) start(v *service) {
	v.stopped, v.edited = false, false
	q.command("start", v.name)
}

func (q *sequence) restart(v *service) {
	args, restarted := []string{"restart", v.name}, []*service{v}
	if q.oneIn(3) {
		args, restarted = args[:1], q.services()
	}
	for _, v := range restarted {
		v.edited = false
	}
	q.step(strings.Join(args, " "), func(s side) result {
		return s.ending(v, func() result { return s.compose(args...) })
	})
}

func (q *sequence) crash(v *service) { q.kill(v, pick(q.dice, "KILL", "TERM")) }

// kill ends the main process. After SIGTERM, as in a restart of the engine, it exits with 0.
func (q *sequence) kill(v *service, signal string) {
	q.step("crash "+v.name+" with SIG"+signal, func(s side) result {
		if r := s.ending(v, func() result { return s.signal(v.name, signal) }); r.status != 0 {
			return r
		}
		return s.revive(v)
	})
}

// ending runs an action, and waits until the process that the service had before has ended.
func (s side) ending(v *service, action func() result) result {
	before := s.started(v.name)
	r := action()
	if err := patiently().Try(func() error {
		if r.status == 0 && s.started(v.name) == before {
			return errors.New("the old process still runs")
		}
		return nil
	}); err != nil {
		return result{status: -1, stderr: err.Error()}
	}
	return r
}

// run runs a command like a migration.
func (q *sequence) run(v *service) {
	q.oneOff(v.name, "sh", "-c", fmt.Sprint("echo $GREETING version $VERSION; cat /etc/app/app.conf /data/rows; exit ", pick(q.dice, 0, 3)))
}

func (q *sequence) backUp(v *service) {
	if q.backup == nil {
		q.run(v)
	} else {
		q.oneOff("backup")
	}
}

func (q *sequence) oneOff(args ...string) {
	if want, got := q.command(append([]string{"run", "--rm", "-T"}, args...)...); want.stdout != got.stdout {
		q.failf("in the output: got %q, want %q", got.stdout, want.stdout)
	}
}

// beforeReboot sometimes stops a service, which must then stay stopped. The engine would start one with `restart: always`.
func (q *sequence) beforeReboot() {
	if q.oneIn(6) && q.web.Restart != "always" {
		q.stop(q.web)
	}
}

func (q *sequence) afterReboot() {
	q.step("reboot", func(s side) result {
		s.revive(q.db)
		return s.revive(q.web)
	})
	if q.web.stopped {
		q.start(q.web)
	}
}

func (q *sequence) afterPrune() { q.step("prune", func(side) result { return result{} }) }

// end removes the project. After a failure, it first adds the state of the tested side to the history.
func (q *sequence) end() {
	if q.failed {
		q.history = append(q.history, q.tested.compose("ps", "--all").stdout, q.tested.compose("logs", "--tail", "3").stdout)
	}
	q.db.stopped, q.web.stopped = true, true
	q.command("down", "--volumes")
	if q.diverged {
		q.both(func(s side) result { return s.compose("down", "--volumes") })
	}
}
