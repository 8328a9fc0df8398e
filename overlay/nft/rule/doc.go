// Package rule has the matches and statements that the overlay's nftables rules consist of, and the marks that its tables share.
// A comment of the form "Name: text" gives the result in the syntax of nft(8).
//
// Some tables recognise their rules by a digest of the expressions. Another register is enough to make an upgrade rewrite them.
package rule
