// Package schedule decides which volumes are backed up, into which repository, and when. It also decides which backups
// are retained, according to the label mesh.backup.keep ([Policy]). Its functions are pure.
package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// Values of label.BackupMode.
const (
	Pause = "pause"
	Stop  = "stop"
	Live  = "live"
)

// NoTarget says why nothing can be backed up.
const NoTarget = `the cluster has no backup target; set one with "meshctl volume target set"`

// Settings are the labels of a service that say when and how it is backed up.
type Settings struct {
	// Next returns the first scheduled time after a given one. It is nil if backups are made only on request.
	Next         func(time.Time) time.Time
	Before, Mode string
	MaxPause     time.Duration
	MayShrink    bool
}

// SettingsOf parses the labels of a service. Errors name the label.
func SettingsOf(labels map[string]string) (s Settings, err error) {
	s = Settings{Before: labels[label.BackupBefore], Mode: cmp.Or(labels[label.BackupMode], Pause)}
	if text, found := labels[label.Backup]; found && !label.IsOff(text) {
		if s.Next, err = cron.Times(label.Backup, text); err != nil {
			return Settings{}, fmt.Errorf(`%w (examples: "@daily", "@every 6h", "30 2 * * *", "off")`, err)
		}
	}
	if !slices.Contains([]string{Pause, Stop, Live}, s.Mode) {
		return Settings{}, fmt.Errorf("label %s: invalid value %q, must be %s, %s or %s", label.BackupMode, s.Mode, Pause, Stop, Live)
	}
	_, err = Parse(rulesOf(labels))
	if err != nil {
		return Settings{}, fmt.Errorf("label %s: %w", label.BackupKeep, err)
	}
	if s.MayShrink, err = label.ParseSwitch(cmp.Or(labels[label.BackupMayShrink], "false")); err != nil {
		return Settings{}, fmt.Errorf("label %s: invalid value %q, must be true or false", label.BackupMayShrink, labels[label.BackupMayShrink])
	}
	text := cmp.Or(labels[label.BackupMaxPause], "1m")
	if s.MaxPause, err = time.ParseDuration(text); err != nil || s.MaxPause < time.Second || s.MaxPause > 24*time.Hour {
		return Settings{}, fmt.Errorf("label %s: %q is not a duration from 1s to 24h", label.BackupMaxPause, text)
	}
	return s, nil
}

// Check returns an error if the settings of a service are invalid.
func Check(spec *swarm.ServiceSpec) error {
	s, err := SettingsOf(spec.Labels)
	if s.Before != "" && tasklife.IsJob(spec.Mode) {
		return fmt.Errorf("label %s is not for jobs, because the command needs a running task", label.BackupBefore)
	}
	return err
}

// Scheduled reports whether a service gets regular backups. s may be nil.
func Scheduled(v *store.View, s *store.Service) bool {
	return s != nil && (asks(s.Spec.Labels) || Daily(v, s))
}

// asks reports whether labels have a schedule.
func asks(labels map[string]string) bool {
	return labels[label.Backup] != "" && !label.IsOff(labels[label.Backup])
}

// Warnings says which data of a service is not backed up, although its labels suggest so, and which backups are about to expire.
func Warnings(v *store.View, s *store.Service) (out []string) {
	for _, t := range Tightenings(v, s, time.Now()) {
		out = append(out, t.String()+"; "+t.Advice(v))
	}
	if Daily(v, s) {
		return out
	} else if !asks(s.Spec.Labels) {
		for _, key := range []string{label.BackupKeep, label.BackupBefore, label.BackupMode, label.BackupMaxPause} {
			if s.Spec.Labels[key] != "" {
				return append(out, fmt.Sprintf("label %s alone makes no regular backups: add a schedule such as %s=@daily", key, label.Backup))
			}
		}
		return out
	}
	if !HasTarget(v) {
		out = append(out, "nothing is backed up yet: "+NoTarget)
	}
	template := volumes.WithKept(s, &s.Spec.TaskTemplate)
	if len(covered(s, template)) == 0 {
		out = append(out, "label "+label.Backup+" has no effect, because the service has written to no volume on a node's own disk")
	}
	for _, m := range mountsOf(template) {
		if reason := notCovered(m); reason != "" && !m.ReadOnly && m.Type != mount.TypeTmpfs && !kept.IsAnchor(m.Source) {
			out = append(out, fmt.Sprintf("the data in %q is not backed up, because %s", m.Target, reason))
		}
	}
	return out
}

// HasTarget reports whether the cluster has a place for backups.
func HasTarget(v *store.View) bool { return v.Cluster() != nil && v.Cluster().BackupTarget != nil }

func mountsOf(template *swarm.TaskSpec) []mount.Mount {
	if template.ContainerSpec == nil {
		return nil
	}
	return template.ContainerSpec.Mounts
}

// covered returns the mounts that are backed up.
func covered(s *store.Service, template *swarm.TaskSpec) []mount.Mount {
	return slices.DeleteFunc(volumes.Writable(volumes.WithKept(s, template)), func(m mount.Mount) bool { return notCovered(m) != "" })
}

// notCovered says why a writable mount is not backed up, or returns "" if it is.
func notCovered(m mount.Mount) string {
	switch o := m.VolumeOptions; {
	case m.Type != mount.TypeVolume, kept.IsAnchor(m.Source):
		return "it is not in a volume"
	case kept.Replaces(m): // it is, as soon as it has data
	case m.Source == "" || strings.Contains(m.Source, ".Task.ID") || strings.Contains(m.Source, ".Task.Name"):
		return "each task gets a new volume"
	case o != nil && o.DriverConfig != nil && !volumes.OnOwnDisk(o.DriverConfig.Name, o.DriverConfig.Options):
		return notOnDisk
	}
	return ""
}

const notOnDisk = "the volume is not on the node's own disk"
