package store

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// KindChannel is the kind of Channel.
const KindChannel Kind = "channel"

// Channel is a place to which messages about problems go.
type Channel struct {
	swarm.Meta
	ID, Name string
	// URL contains credentials. It is protected like the data of a secret, and no response or log has it.
	URL string
	// Stack limits the messages to the problems that affect one stack.
	Stack string `json:",omitempty"`
	// Deploys adds the results of deploys, and Logs adds what containers have printed.
	Deploys, Logs bool `json:",omitempty"`
	// Heartbeat is set if the URL gets no messages, but a request at this interval while the cluster has a leader.
	Heartbeat time.Duration `json:",omitempty"`
	// Wait delays the first message, Interval is the least time between messages, and Repeat that between reminders. Zero means the default.
	Wait, Interval, Repeat time.Duration `json:",omitempty"`

	// Sent is the time of the last delivery. Error is that of the last attempt, and Failing the time of the first attempt that failed.
	Sent, Failing time.Time `json:",omitzero"`
	Error         string    `json:",omitempty"`
}

// Kind implements Object.
func (*Channel) Kind() Kind { return KindChannel }

// Key implements Object.
func (o *Channel) Key() string       { return o.ID }
func (o *Channel) meta() *swarm.Meta { return &o.Meta }
func (o *Channel) clone() Object     { c := *o; return &c }

// Channel returns a channel, or nil if there is none.
func (v *View) Channel(id string) *Channel { return channelTable.in(v).get(id) }

// ChannelByName returns a channel, or nil if there is none.
func (v *View) ChannelByName(name string) *Channel { return channelTable.in(v).byName(name) }

// Channels returns all channels.
func (v *View) Channels() []*Channel { return channelTable.in(v).all() }
