// Package firewall reads the host's firewall, and opens it for the packets that the overlay needs. In the tables of other programs it
// changes only its own rules, see PutAccept and PutOpening. PutAdmit lets the firewall decide about published ports.
package firewall
