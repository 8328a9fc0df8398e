// Package firewall reads the host's firewall, and opens it for the packets that the overlay needs. In the tables of
// other programs, it changes only the rules that it has added itself ([PutAccept], [PutOpening]). [PutAdmit] makes the
// host's firewall apply to published ports.
package firewall
