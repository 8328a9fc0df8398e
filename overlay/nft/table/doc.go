// Package table reads, writes and watches the tables of nftables, and changes the table of tracked connections.
//
// This package is internal to meshd. Other modules should not import it.
package table
