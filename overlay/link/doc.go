// Package link manages the overlay's objects of rtnetlink(7): devices, addresses, routes, neighbours and
// filters, and the settings below /proc/sys/net that belong to them.
//
// A Netlink works on the network namespace of the thread that opened it. Later processes recognise what this
// package creates, so that they can adopt it and change nothing else: devices by the names below, routes by
// their protocol number, and a container's interface by its alias.
package link
