// Package rule builds the matches and statements of the overlay's nftables rules, and defines the packet marks that its
// tables share. A doc comment of the form "Name: text" shows the result in the syntax of nft(8).
//
// Some tables recognise their rules by a digest of the expressions. Any change to an expression, even the use of
// another register, makes an upgrade rewrite these rules.
package rule
