// Package database recognises the database servers that cannot protect their data directory from a second server in
// another container.
//
// PostgreSQL's lock file contains a process ID, which means nothing in another container, and Redis has no lock.
// MariaDB, MongoDB and etcd use the kernel's file locks, so the package does not need to recognise them.
package database

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// kind describes a server. While it runs, its working directory must be its data directory.
type kind struct {
	name     string
	programs []string
	// image is a variable of the official image, whose entrypoint starts the server if it gets only options.
	image string
	// option and variable name the data directory. Without them, it is the working directory.
	option, variable string
}

var kinds = []kind{
	{"PostgreSQL", []string{"postgres", "postmaster"}, "PG_MAJOR", "-D", "PGDATA"},
	{"Redis", []string{"redis-server"}, "REDIS_VERSION", "--dir", ""},
	{"Valkey", []string{"valkey-server"}, "VALKEY_VERSION", "--dir", ""},
}

// Locker is the Name of a server that was only seen to lock files. It excludes the other tasks of its replica, and nothing else.
const Locker = "a program with file locks"

// Grace is how long a server may take to save its data, unless its service says otherwise.
const Grace = 2 * time.Minute

// lockingServers are the programs of the servers that protect their directory themselves, as the kernel names their processes.
var lockingServers = strings.Fields("mysqld mariadbd mongod etcd influxd clickhouse-serv cockroach keydb-server")

// ShutdownSignal returns the signal after which a program saves its data and ends, or false if it is no database server.
func ShutdownSignal(program string) (syscall.Signal, bool) {
	if Named(program) == "PostgreSQL" {
		return syscall.SIGINT, true
	}
	return syscall.SIGTERM, Named(program) != "" || slices.Contains(lockingServers, program)
}

// Named returns the name of the database that a program serves, or "".
func Named(program string) string { return kindOf(program).name }

func kindOf(program string) kind {
	for _, k := range kinds {
		if slices.Contains(k.programs, path.Base(program)) {
			return k
		}
	}
	return kind{}
}

// Trial is how long the first replica of a Scripted service runs alone, unless it shows earlier that it is a server.
const Trial = time.Minute

// Server is what a container runs. Name and Dir are empty if that is no known server.
type Server struct {
	// Command is a checksum of the service and the command. If a script has started a server once, it is expected to do so again.
	Command string
	// Name is that of the database, and Dir its data directory in the container.
	Name, Dir string `json:",omitempty"`
	// Scripted says that the image is that of a database, but the command does not tell whether or where it starts the server.
	Scripted bool `json:",omitempty"`
}

// Container is how a container is started.
type Container struct {
	Service, WorkingDir  string
	Entrypoint, Cmd, Env []string
}

var (
	separator = regexp.MustCompile(`[;&|\n]`)
	// client matches the programs whose first argument may be the database or the user "postgres".
	client = regexp.MustCompile(`^(\S*/)?(psql|pg\w+|\w+db|su|gosu|su-exec|chown|id)\s`)
	// launcher matches what may precede a program in a command.
	launcher = regexp.MustCompile(`^\s*((exec|env|--|\w+=\S*|\S*(tini|dumb-init|entrypoint\S*)|(gosu|su-exec)\s+\S+|\S*sh\s+-\w*c)\s+)*`)
)

// Server returns the server that the command names.
func (c Container) Server() Server {
	sum := fmt.Appendf(nil, "%q", [][]string{{c.Service, c.WorkingDir}, c.Entrypoint, c.Cmd})
	cmd := strings.Join(c.Cmd, " ")
	script := strings.Join(c.Entrypoint, " ") + " " + cmd
	if !client.MatchString(script) { // an entrypoint usually ends by running its arguments
		script = cmd + ";" + script
	}
	onlyOptions := len(c.Entrypoint) > 0 && strings.HasSuffix(c.Entrypoint[len(c.Entrypoint)-1], "docker-entrypoint.sh") &&
		len(c.Cmd) > 0 && (strings.HasPrefix(cmd, "-") || strings.HasSuffix(c.Cmd[0], ".conf"))
	for _, k := range kinds {
		if sum = append(sum, c.variable(k.variable)...); onlyOptions && c.variable(k.image) != "" {
			script = k.programs[0] + " " + cmd
		}
	}
	out := Server{Command: fmt.Sprintf("%.12x", sha256.Sum256(sum))}
	for _, command := range separator.Split(script, -1) {
		words := strings.Fields(launcher.ReplaceAllString(command, ""))
		if len(words) > 0 && Named(words[0]) != "" && !slices.ContainsFunc(words, onlyPrints) {
			out.Name, out.Dir = Named(words[0]), c.dataDir(kindOf(words[0]), words)
		}
	}
	out.Scripted = out.Dir == "" && HasVariables(c.Env)
	return out
}

// HasVariables reports whether an environment has a variable that the image of a database sets.
func HasVariables(env []string) bool {
	c := Container{Env: env}
	return slices.ContainsFunc(kinds, func(k kind) bool { return c.variable(k.image)+c.variable(k.variable) != "" })
}

func onlyPrints(option string) bool {
	return slices.Contains([]string{"--version", "--help", "-V", "-v", "-C"}, option)
}

func (c Container) dataDir(k kind, words []string) string {
	dir := c.variable(k.variable)
	if i := slices.Index(words[:len(words)-1], k.option); i >= 0 {
		dir = strings.Trim(words[i+1], `"'`)
	}
	if strings.HasPrefix(dir, "$") {
		dir = cmp.Or(c.variable(strings.Trim(dir, "${}")), dir)
	}
	switch {
	case strings.Contains(dir, "$"): // only the shell knows it
		return ""
	case path.IsAbs(dir):
		return path.Clean(dir)
	}
	return path.Join("/", c.WorkingDir, dir)
}

func (c Container) variable(name string) (value string) {
	for _, e := range c.Env {
		if v, is := strings.CutPrefix(e, name+"="); is {
			value = v
		}
	}
	return value
}

// Mounts has the sources of a container's mounts by their targets. The source is empty for a mount that does not count.
type Mounts map[string]string

// Locate returns where a directory of the container is, or "" if it is in no mount that counts.
func (m Mounts) Locate(dir string) string {
	for target := dir; path.IsAbs(target) && target != "/"; target = path.Dir(target) {
		if source, found := m[target]; source != "" {
			return path.Join(source, strings.TrimPrefix(dir, target))
		} else if found {
			break
		}
	}
	return ""
}

// DataLock says that a task serves Data, a directory that several nodes can reach.
type DataLock struct {
	Server
	Data string
	// OwnDisk says that a plugin has mounted a disk of the task's node. Other replicas then mean other data by the same name.
	OwnDisk bool `json:",omitempty"`
}

// Sole reports whether a claim also excludes other replicas and services.
func (c *DataLock) Sole() bool { return !c.OwnDisk && c.Name != Locker }
