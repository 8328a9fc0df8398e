package wireguard

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// Client configures and reads the WireGuard devices of the network namespace that it was opened in.
type Client struct {
	wg *wgctrl.Client
	// searches are those of the last Put, by device.
	searches map[string]searches
	// handshakes are the last ones that Put has seen, by device.
	handshakes map[string]map[Key]handshake
}

// ErrNoDevice means that the device does not exist, or that its process has ended.
var ErrNoDevice = errors.New("no WireGuard device")

// Open returns a Client for the calling thread's network namespace.
func Open() (*Client, error) {
	c, err := wgctrl.New()
	if err != nil {
		return nil, fmt.Errorf("wireguard: %w", err)
	}
	return &Client{wg: c, searches: map[string]searches{}, handshakes: map[string]map[Key]handshake{}}, nil
}

// Close closes the client. The devices stay.
func (c *Client) Close() error { return c.wg.Close() }

// Put configures a device that is up, and returns the state of its peers.
func (c *Client) Put(want Device) (map[Key]Status, error) {
	have, err := c.read(want.Name)
	if err != nil {
		return nil, err
	}
	if err := c.removeStalled(want, have); err != nil {
		return nil, err
	}
	endpoints, searched := c.searches[want.Name].update(want, have, time.Now())
	if diff := change(want, have, endpoints); diff != nil {
		if err := c.wg.ConfigureDevice(want.Name, *diff); err != nil {
			return nil, fmt.Errorf("configure %s: %w", want.Name, wrapMissing(err))
		}
	}
	c.searches[want.Name] = searched
	return statuses(have), nil
}

// PortOf returns the UDP port of a device, or zero if it cannot be read.
func PortOf(name string) uint16 {
	c, err := Open()
	if err != nil {
		return 0
	}
	defer c.Close()
	have, err := c.read(name)
	if err != nil {
		return 0
	}
	return uint16(have.ListenPort)
}

// Status returns the state of a device's peers.
func (c *Client) Status(name string) (map[Key]Status, error) {
	have, err := c.read(name)
	if err != nil {
		return nil, err
	}
	return statuses(have), nil
}

func (c *Client) read(name string) (*wgtypes.Device, error) {
	have, err := c.wg.Device(name)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, wrapMissing(err))
	}
	return have, nil
}

// wrapMissing wraps errors that mean that the device must be created again in ErrNoDevice.
func wrapMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) || refused(err) {
		return fmt.Errorf("%w: %w", ErrNoDevice, err)
	}
	return err
}

func statuses(have *wgtypes.Device) map[Key]Status {
	out := make(map[Key]Status, len(have.Peers))
	for _, p := range have.Peers {
		s := Status{Handshake: p.LastHandshakeTime, Received: uint64(p.ReceiveBytes), Sent: uint64(p.TransmitBytes)}
		if p.Endpoint != nil {
			s.Endpoint = endpointOf(p.Endpoint)
		}
		out[Key(p.PublicKey)] = s
	}
	return out
}
