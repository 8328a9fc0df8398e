// Package table reads, writes and watches the tables of nftables, and changes the table of tracked connections.
package table
