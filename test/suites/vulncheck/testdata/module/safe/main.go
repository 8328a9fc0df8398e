package main

import "net/url"

func main() { println(url.PathEscape("a b")) }
