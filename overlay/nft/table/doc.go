// Package table reads, writes and watches nftables tables. It also adds and deletes connection tracking entries.
//
// [Put] replaces a whole table in one transaction. [Wanted.Apply] updates a table in place, so that no packet bypasses
// its rules during the change.
package table
