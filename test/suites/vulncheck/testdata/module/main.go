package main

import "net/url"

func main() { println(url.QueryEscape("a b")) }
