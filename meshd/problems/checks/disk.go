package checks

import (
	"cmp"
	"regexp"

	"github.com/docker/go-units"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

const limitLogs = "`meshctl swarm update --log-limit " + label.DefaultLogLimit + "`"

// A node chooses the paths that it reports, so only these appear in commands.
var plainPath, logPath = regexp.MustCompile(`^/[\w./-]*$`), regexp.MustCompile(`^/[\w./-]*/containers/[0-9a-f]{64}$`)

// explainDisk adds to the problem of a node's disk what is largest there, and how to make room.
func explainDisk(c *check.Case, p *store.Problem) {
	on := "on " + p.Subject.Name + ", "
	p.Advice = "make room or enlarge the disk; " + on + "`docker system df` shows what images, containers and volumes take"
	var largest string
	for _, is := range cmp.Or(c.Conditions(p.Subject.ID), &store.Conditions{}).List {
		if what, advice := describeLargest(c, is); what != "" {
			largest, p.Advice = "; "+units.HumanSizeWithPrecision(float64(is.Total), 3)+" are in "+what, on+advice
		} else if measure := diskMeasures[is.Type]; measure != "" && largest == "" && plainPath.MatchString(is.Name) {
			p.Advice = "make room or enlarge the disk; " + on + "`du -xh " + measure + " $(stat -c %m " + is.Name + ") | sort -h | tail -n 20`" +
				" lists the largest directories"
		}
	}
	p.Cause += largest
}

// diskMeasures has the options of du for each shortage.
var diskMeasures = map[store.ConditionType]string{store.DiskLow: "-d 5", store.DiskFilling: "-d 5", store.InodesLow: "-d 5 --inodes"}

// describeLargest returns empty strings for other conditions.
func describeLargest(c *check.Case, is store.Condition) (what, advice string) {
	switch {
	case is.Type == store.LargestImages:
		return "unused images", "`docker image ls` lists them. Remove those that a registry has, since local builds may exist nowhere else"
	case is.Type == store.LargestCache:
		return "the build cache", "`docker builder prune --all --force` empties it"
	case !check.PlainName.MatchString(is.Name):
	case is.Type == store.LargestVolume && plainPath.MatchString(is.Error):
		return "volume " + is.Name, "`du -h -d 2 " + is.Error + "` shows its parts. Delete data, move the volume, or enlarge the disk"
	case is.Type == store.LargestContainer:
		return "files that container " + is.Name + " has written outside of volumes",
			"`docker diff " + is.Name + "` lists them. If they are data, save them and mount a volume there; otherwise replace the container"
	case is.Type == store.LargestLog && logPath.MatchString(is.Error):
		// This needs no room, unlike a new task. An ended task would also keep its log.
		advice = "`find " + is.Error + " -maxdepth 2 -name '*.log*' -exec truncate -s 0 {} +` empties it"
		if s := c.Service(is.Service); s != nil && check.PlainName.MatchString(s.Spec.Name) {
			advice += ". Then start a new log: "
			if c.Cluster() != nil && label.LogBytes(c.Cluster().LogLimit()) == 0 {
				advice += limitLogs + " and "
			}
			advice += "`meshctl service update --force " + s.Spec.Name + "`"
		}
		return "the log of container " + is.Name, advice
	}
	return "", ""
}
