package compose

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// chore does something that owners do to the directory of a project. All services run before and after it.
func (q *sequence) chore() {
	for _, step := range pick(q.dice, [][]func(*service){
		{q.down, q.restore, q.up},
		{q.stopAll, q.restore, q.up},
		{q.down, q.checkOut, q.up},
		{q.down, q.moveFolder, q.up},
		{q.stage},
		{q.editVariables, q.up},
	}...) {
		step(q.db)
	}
	q.wantNoProblem()
}

// shuffle runs pull, build, down and up in any order, while new versions of web appear.
func (q *sequence) shuffle() {
	q.release(q.web)
	for range 1 + q.IntN(4) {
		pick(q.dice, q.fetch, q.fetch, q.down, q.up)(q.web)
	}
	q.up(q.web)
	q.wantNoProblem()
}

// killedFirst runs a step. Sometimes meshctl is first killed in the middle of the same command.
func (q *sequence) killedFirst(command string, action func(side) result) {
	if !q.oneIn(3) {
		q.step(command, action)
		return
	}
	after := fmt.Sprintf("%.2f", 0.1+q.ExpFloat64()*2)
	q.step(command+", killed after "+after+" s and repeated", func(s side) result {
		if s.mode != byCompose {
			s.do("timeout", "--signal", "KILL", after, meshctl(), "compose", command)
		}
		return action(s)
	})
}

// script runs commands above the project's directory, which is $0.
func (q *sequence) script(name, text string) {
	q.step(name, func(s side) result { return s.site.run(s.machine(), "", "", "sh", "-ec", text, s.dir()) })
}

func (q *sequence) stopAll(*service) {
	for _, v := range q.services() {
		v.stopped = true
	}
	q.command("stop")
}

func (q *sequence) restore(*service) {
	q.script("restore from tar", `tar -cf $0.tar $0; mv $0 $0.damaged; tar -xf $0.tar; rm -r $0.tar $0.damaged`)
}

// checkOut keeps the data. Version control has no empty directories.
func (q *sequence) checkOut(*service) {
	q.script("check out afresh", `mv $0 $0.old; cp -a $0.old $0; rm -rf $0.old $0/log`)
}

func (q *sequence) moveFolder(*service) {
	to := fmt.Sprint("disk", q.steps, "/", q.name)
	if q.diverged {
		return
	}
	q.both(func(s side) result {
		return s.site.run(s.machine(), "", "", "sh", "-ec", `mkdir -p ${1%/*}; mv $0 $1`, s.dir(), to)
	})
	q.tested.site.moved.Store(q.name, to)
	q.history = append(q.history, "   move the folder")
}

// stage runs a copy of the directory beside the project, and removes it.
func (q *sequence) stage(*service) {
	staging, web := q.name+"-staging", *q.web
	web.ContainerName, web.Ports, web.Labels, web.DependsOn, web.Networks, web.Healthcheck = "", nil, nil, nil, nil, nil
	text, _ := yaml.Marshal(keys{"services": keys{"web": web}, "volumes": q.volumes})
	q.step("copy for staging", func(s side) result {
		other := side{s.site, s.nodes, s.mode, staging}
		s.site.run(s.machine(), "", "", "cp", "-a", s.dir(), staging)
		other.save("compose.yaml", strings.ReplaceAll(string(text), "${SRV}/data/", "${SRV}/staging/"))
		defer other.compose("down", "--volumes")
		if r := other.up(); r.status != 0 {
			return r
		}
		return other.compose("exec", "-T", "web", "/entrypoint", "add", "staged")
	})
}

func (q *sequence) editVariables(*service) {
	for _, v := range q.services() {
		v.recreated, v.renewed = true, true
	}
	q.step("edit shared.env", func(s side) result {
		s.save("shared.env", fmt.Sprintln("SHARED=step", q.steps))
		return result{}
	})
}

// release gives a service a new version, in the registry or in its source.
func (q *sequence) release(v *service) {
	v.recreated, v.renewed, v.unpulled = true, true, strings.HasPrefix(v.Image, "localhost:5000/")
	q.tested.site.release(q.name, 2)
	q.step("release", func(s side) result {
		s.save("image/Dockerfile", "FROM localhost/store:1\nENV VERSION=3\n")
		return result{}
	})
}

// fetch gets the newest image of a service. The others have no registry.
func (q *sequence) fetch(v *service) {
	if v.unpulled = false; v.Build != "" {
		q.command("build")
	} else if strings.HasPrefix(v.Image, "localhost:5000/") {
		q.command("pull", v.name)
	}
}

// wantNoProblem waits until the project has no warning or error, as under Compose. One for a check that never passes is right.
func (q *sequence) wantNoProblem() {
	if q.diverged || q.web.neverHealthy {
		return
	}
	mine := regexp.MustCompile(`(?m)^\w+ +(error|warning) .*\b` + q.name + `(_|-staging).*`)
	if err := patiently().Try(func() error {
		if line := mine.FindString(q.tested.do(meshctl(), "problem", "ls").stdout); line != "" {
			return errors.New(line)
		}
		return nil
	}); err != nil {
		q.failf("in the list of problems: %v", err)
	}
}
