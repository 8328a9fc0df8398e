package alertsapi

import (
	"errors"
	"regexp"
	"time"
)

// ChannelSpec holds the settings of a channel, which store.Channel explains.
type ChannelSpec struct {
	Name, Stack                       string
	Deploys, Logs                     bool
	Heartbeat, Wait, Interval, Repeat time.Duration
}

// AddChannel is the request for a new channel.
type AddChannel struct {
	ChannelSpec
	URL string
}

// Channel describes a channel without its URL.
type Channel struct {
	ChannelSpec
	Kind          string
	Sent, Failing time.Time `json:",omitzero"`
	Error         string    `json:",omitempty"`
	// Warning is about a setting that is probably a mistake.
	Warning string `json:",omitempty"`
}

// CheckChannelName returns an error for an invalid name. It does not quote the name, which may be a misplaced URL.
func CheckChannelName(name string) error {
	if !regexp.MustCompile(`^\w[\w.-]{0,63}$`).MatchString(name) {
		return errors.New(`a channel needs a name such as "ops", with up to 64 letters, digits, dots, - and _`)
	}
	return nil
}
